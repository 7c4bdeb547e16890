//! Many targets on one port. Their pages are made and compressed once; each scrape brings another variant, in which some
//! 45 % of the values have moved.

use std::collections::HashMap;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};

use alloy_bin::testing::server::{Body, Handler, HangUp, Server, answer};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderValue, Request, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

pub(crate) use super::content::Kind;
use super::content::{Content, Format};

/// Which pages there are.
pub(crate) struct Shape {
    pub(crate) targets: usize,
    pub(crate) series: usize,
    /// Different pages; targets beyond that share them.
    pub(crate) distinct: usize,
    pub(crate) variants: usize,
    pub(crate) kinds: [Kind; 2],
}

pub(crate) const TINY: Shape = Shape {
    targets: 3000,
    series: 20,
    distinct: 100,
    variants: 3,
    kinds: [Kind::Node, Kind::Service],
};
/// With TLS, a target takes three open files of the benchmark.
pub(crate) const SECURE: Shape = Shape {
    targets: 1500,
    ..TINY
};
pub(crate) const SMALL: Shape = Shape {
    targets: 200,
    series: 1000,
    distinct: 50,
    variants: 6,
    kinds: [Kind::Node, Kind::Service],
};
pub(crate) const MID: Shape = Shape {
    targets: 50,
    series: 5000,
    distinct: 25,
    variants: 4,
    kinds: [Kind::Service, Kind::Container],
};
pub(crate) const LARGE: Shape = Shape {
    targets: 20,
    series: 20_000,
    distinct: 10,
    variants: 3,
    kinds: [Kind::Container, Kind::Container],
};

/// A running server.
pub(crate) struct Pages {
    server: Server<Site>,
    site: Arc<Site>,
}

struct Site {
    /// The variants of each different page.
    pages: Vec<Arc<[Page]>>,
    /// Of so many targets the last never answers; 0: all answer.
    hangs_every: usize,
    /// True if the pages are sent in chunks, without their length.
    is_chunked: AtomicBool,
    visits: Mutex<HashMap<usize, Vec<i64>>>,
}

/// A page, compressed with gzip, which all agents ask for.
pub(crate) struct Page {
    gzip: Bytes,
    series: u64,
    format: Format,
}

impl Page {
    /// Makes the first variants of a page.
    pub(crate) fn variants(content: Content, count: usize) -> anyhow::Result<Arc<[Page]>> {
        let page = |variant| {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&content.page(variant))?;
            Ok(Page {
                gzip: encoder.finish()?.into(),
                series: content.series as u64,
                format: content.format,
            })
        };
        (0..count).map(page).collect()
    }
}

impl Pages {
    pub(crate) async fn start(shape: &Shape, hangs_every: usize) -> anyhow::Result<Pages> {
        let content = |index: usize| Content::new(shape.kinds[index % 2], index, shape.series);
        let pages = (0..shape.distinct.min(shape.targets))
            .map(|index| Page::variants(content(index), shape.variants));
        Pages::serve(pages.collect::<anyhow::Result<_>>()?, hangs_every).await
    }

    /// Serves these pages. Further targets have the same ones again.
    pub(crate) async fn serve(
        pages: Vec<Arc<[Page]>>,
        hangs_every: usize,
    ) -> anyhow::Result<Pages> {
        let site = Arc::new(Site {
            pages,
            hangs_every,
            is_chunked: AtomicBool::new(false),
            visits: Mutex::default(),
        });
        let server = Server::start((Ipv4Addr::UNSPECIFIED, 0).into(), site.clone()).await?;
        Ok(Pages { server, site })
    }

    /// Each target has its own address, as in a real network: agents keep a connection to each.
    pub(crate) fn address(&self) -> impl Fn(usize) -> SocketAddr + use<> {
        let port = self.server.address().port();
        move |index| address(index, port)
    }

    /// Sends the pages in chunks from now on.
    pub(crate) fn send_chunks(&self) {
        self.site.is_chunked.store(true, Ordering::Relaxed);
    }

    /// Nobody is served any more.
    pub(crate) async fn down(&self) {
        self.server.down().await;
    }

    /// Samples on all pages that were served.
    pub(crate) fn served(&self) -> u64 {
        let visits = self
            .site
            .visits
            .lock()
            .expect("no code panics while holding it");
        let answered = visits.iter().filter(|(index, _)| !self.site.hangs(**index));
        let pages = &self.site.pages;
        answered
            .map(|(index, times)| times.len() as u64 * pages[index % pages.len()][0].series)
            .sum()
    }

    /// How many targets were scraped, and the longest time that one of those that answer was not, in seconds. The first
    /// `skip` scrapes of each do not count.
    pub(crate) fn longest_gap(&self, skip: usize) -> (usize, f64) {
        let visits = self
            .site
            .visits
            .lock()
            .expect("no code panics while holding it");
        let answering = visits.iter().filter(|(index, _)| !self.site.hangs(**index));
        let gaps = answering.flat_map(|(_, times)| {
            times[skip.min(times.len())..]
                .windows(2)
                .map(|pair| pair[1] - pair[0])
        });
        (visits.len(), gaps.max().unwrap_or(0) as f64 / 1000.0)
    }
}

impl Site {
    fn hangs(&self, index: usize) -> bool {
        self.hangs_every > 0 && index % self.hangs_every == self.hangs_every - 1
    }
}

impl Handler for Site {
    async fn handle(
        &self,
        _peer: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let path = request.uri().path();
        let index = path
            .strip_prefix("/t/")
            .and_then(|rest| rest.strip_suffix("/metrics"));
        let Some(index) = index.and_then(|index| index.parse::<usize>().ok()) else {
            return Ok(answer(404, "there is no such target"));
        };
        let visit = {
            let mut visits = self.visits.lock().expect("no code panics while holding it");
            let times = visits.entry(index).or_default();
            times.push(now_ms());
            times.len()
        };
        if self.hangs(index) {
            return std::future::pending().await;
        }
        let variants = &self.pages[index % self.pages.len()];
        let page = &variants[visit % variants.len()];
        let mut response = answer(200, page.gzip.clone());
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(page.format.content_type()),
        );
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        if self.is_chunked.load(Ordering::Relaxed) {
            // A mapped body does not know its length.
            response = response.map(|body| body.map_frame(|frame| frame).boxed());
        }
        Ok(response)
    }
}

/// Returns the address of the target with this index.
pub(crate) fn address(index: usize, port: u16) -> SocketAddr {
    let [_, a, b, c] = (index as u32 + 1).to_be_bytes();
    (Ipv4Addr::new(127, a + 1, b, c), port).into()
}

pub(crate) fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as i64)
}
