//! Pages of metrics without the network. The agent reads its own metrics and those of its exporters
//! in memory, so that it needs neither TLS nor a password of its own server.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, RwLock};

use alloy_system::Account;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;

/// The address of these pages, the same as in Alloy. No resolver knows the name.
pub const IN_MEMORY_ADDRESS: &str = "alloy.internal:12345";

/// The path of the agent's own metrics.
pub const OWN_PAGE: &str = "/metrics";

/// A function that creates a page in the text format 0.0.4. It may be slow.
pub type PageSource = Arc<dyn Fn() -> String + Send + Sync>;

/// A function that creates a page for the parameters of a request.
pub type PageMaker = Arc<dyn Fn(PageRequest) -> PageFuture + Send + Sync>;

/// The page in the text format 0.0.4, or the status and the reason for an error.
pub type PageFuture = Pin<Box<dyn Future<Output = Result<String, (StatusCode, String)>> + Send>>;

/// The parts of a request that a [`PageMaker`] can use.
#[derive(Debug, Clone, Default)]
pub struct PageRequest {
    /// The query of the URL, without the question mark.
    pub query: String,
    /// The headers.
    pub headers: HeaderMap,
    /// True if the request came through the agent's HTTP server and not from the agent itself.
    pub is_from_outside: bool,
}

#[derive(Clone)]
enum Source {
    Page(PageSource),
    Maker(PageMaker),
}

impl Source {
    fn is(&self, other: &Source) -> bool {
        match (self, other) {
            (Source::Page(page), Source::Page(other)) => Arc::ptr_eq(page, other),
            (Source::Maker(maker), Source::Maker(other)) => Arc::ptr_eq(maker, other),
            _ => false,
        }
    }
}

/// The pages by path, the newest last: while a new configuration is tested, its pages are stored
/// next to those that it may not replace yet. This is a global variable, because a process is one
/// agent, and clients that are created deep inside components must all find the same pages.
static PAGES: RwLock<BTreeMap<String, Vec<Source>>> = RwLock::new(BTreeMap::new());

/// A registered page, which is removed when this value is dropped.
#[must_use]
pub struct InMemoryPage {
    path: String,
    page: Source,
}

/// Registers a page with this path at [`IN_MEMORY_ADDRESS`].
pub fn serve_in_memory(path: &str, page: PageSource) -> InMemoryPage {
    let account = Account::current();
    register(
        path,
        Source::Page(Arc::new(move || account.enter(|| page()))),
    )
}

/// Registers a page that depends on the parameters of the request.
pub fn make_in_memory(path: &str, maker: PageMaker) -> InMemoryPage {
    let account = Account::current();
    register(
        path,
        Source::Maker(Arc::new(move |request| {
            Box::pin(account.scope(account.enter(|| maker(request))))
        })),
    )
}

fn register(path: &str, page: Source) -> InMemoryPage {
    let mut pages = PAGES.write().expect("no code panics while holding it");
    pages.entry(path.to_owned()).or_default().push(page.clone());
    InMemoryPage {
        path: path.to_owned(),
        page,
    }
}

impl Drop for InMemoryPage {
    fn drop(&mut self) {
        let mut pages = PAGES.write().expect("no code panics while holding it");
        if let Some(here) = pages.get_mut(&self.path) {
            here.retain(|page| !page.is(&self.page));
            if here.is_empty() {
                pages.remove(&self.path);
            }
        }
    }
}

/// Returns the newest page with this path, unless it depends on the parameters of a request.
pub fn in_memory_page(path: &str) -> Option<PageSource> {
    match newest(path)? {
        Source::Page(page) => Some(page),
        Source::Maker(_) => None,
    }
}

/// Returns the newest page with this path that depends on the parameters of a request.
pub fn in_memory_maker(path: &str) -> Option<PageMaker> {
    match newest(path)? {
        Source::Page(_) => None,
        Source::Maker(maker) => Some(maker),
    }
}

fn newest(path: &str) -> Option<Source> {
    PAGES
        .read()
        .expect("no code panics while holding it")
        .get(path)?
        .last()
        .cloned()
}

/// True if the URL belongs to these pages.
pub(super) fn is_in_memory(uri: &Uri) -> bool {
    uri.authority()
        .is_some_and(|authority| authority.as_str() == IN_MEMORY_ADDRESS)
}

/// Opens a connection to the pages: a pair of unnamed sockets, with a task that answers at the
/// other end until this end is closed.
pub(super) fn connect() -> io::Result<TokioIo<UnixStream>> {
    let (near, far) = UnixStream::pair()?;
    alloy_system::spawn(async move {
        // The client handles connection errors.
        let _ = hyper::server::conn::http1::Builder::new()
            .serve_connection(TokioIo::new(far), service_fn(answer))
            .await;
    });
    Ok(TokioIo::new(near))
}

async fn answer(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let made = match newest(request.uri().path()) {
        Some(Source::Page(page)) => {
            let page = tokio::task::spawn_blocking(move || page()).await;
            page.map_err(|_| (StatusCode::INTERNAL_SERVER_ERROR, String::new()))
        }
        Some(Source::Maker(maker)) => {
            let query = request.uri().query().unwrap_or_default().to_owned();
            maker(PageRequest {
                query,
                headers: request.headers().clone(),
                is_from_outside: false,
            })
            .await
        }
        None => Err((StatusCode::NOT_FOUND, String::new())),
    };
    let (status, text) = match made {
        Ok(page) => (StatusCode::OK, page),
        Err(refused) => refused,
    };
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_that_is_tried_and_taken_back_leaves_the_one_before_it() {
        let shown = || in_memory_page("/tried").map(|page| page());
        let serve =
            |text: &'static str| serve_in_memory("/tried", Arc::new(move || text.to_owned()));
        let first = serve("first");
        let tried = serve("tried");
        assert_eq!(shown().as_deref(), Some("tried"));
        drop(tried);
        assert_eq!(shown().as_deref(), Some("first"));
        let second = serve("second");
        drop(first);
        assert_eq!(shown().as_deref(), Some("second"));
        drop(second);
        assert_eq!(shown(), None);
    }
}
