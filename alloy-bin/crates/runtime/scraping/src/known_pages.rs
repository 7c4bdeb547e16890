//! Keeps the text of pages without their values and timestamps. Many targets run the same program and have the same series, apart from
//! the target's own labels: these share one text.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use super::fetch::Packed;
use super::staleness::LastPage;
use alloy_formats::{Format, Outline, SharedValues};

/// A page without its values, and what recognizes the next page with the same series.
pub(super) struct KnownPage {
    pub(super) outline: Outline,
    pub(super) text: Arc<LastPage>,
}

impl KnownPage {
    /// Returns what is known of a page's series. `None`: they cannot be recognized by their lines, or `time` refuses
    /// one of the timestamps, which the result does not keep.
    pub(super) fn of(page: &LastPage, time: impl Fn(Option<i64>) -> Option<i64>) -> Option<Arc<Self>> {
        let Format::Text(format) = page.format else { return None };
        let read = |text: &[u8]| {
            let outline = Outline::new(text, format)?;
            outline.points(text, &time)?;
            if let Some(known) = known_pages().get(&outline).filter(|known| known.outline == outline) {
                return Some(known);
            }
            let packed = Packed::series(&outline.without_values(text)?).ok()?;
            let text = Arc::new(LastPage { packed, format: page.format });
            let known = Arc::new(KnownPage { outline, text });
            known_pages().insert(&known.outline, &known);
            Some(known)
        };
        page.packed.with_page(read).ok().flatten()
    }
}

/// Returns the pages of all targets of the agent. They are found by their outlines.
fn known_pages() -> MutexGuard<'static, SharedValues<KnownPage>> {
    static ALL: LazyLock<Mutex<SharedValues<KnownPage>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::TextFormat;

    fn page(text: &str) -> LastPage {
        LastPage { packed: Packed::plain(text.as_bytes()), format: Format::Text(TextFormat::Prometheus) }
    }

    #[test]
    fn pages_that_differ_only_in_values_are_kept_once() {
        let of = |text: &str| KnownPage::of(&page(text), |_| Some(0)).unwrap();
        let first = of("known_pages_test{a=\"1\"} 1\n");
        assert!(Arc::ptr_eq(&first, &of("known_pages_test{a=\"1\"} 25\n")));
        let other = of("known_pages_test{a=\"2\"} 1\n");
        assert!(!Arc::ptr_eq(&first, &other));
        let text = other.text.packed.with_page(|text| String::from_utf8_lossy(text).into_owned());
        assert_eq!(text.unwrap(), "known_pages_test{a=\"2\"} 0\n");
        assert!(KnownPage::of(&page("a 1 # {id=\"1\"} 1\n"), |_| Some(0)).is_none());
    }
}
