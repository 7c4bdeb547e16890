//! The question that a source asks when it calls [`Consumer::unfinished`](crate::Consumer::unfinished).

use std::cell::Cell;

thread_local! {
    static CURRENT: Cell<Question> = const { Cell::new(Question::FirstLine) };
}

/// The meaning of [`Unfinished::from`](crate::Unfinished::from). The question passes all components between a source
/// and the one that joins lines. A receiver that ignores it answers [`Question::FirstLine`], which is always safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// Where does the first unfinished entry begin?
    FirstLine,
    /// The same, but lines before the batch are not shown. The answer is 0 if it depends on them.
    FirstLineOfExcerpt,
    /// Which is the last line of the unfinished entry that has not grown for the longest time?
    LastLine,
}

impl Question {
    /// Returns the question that is being asked on this thread.
    pub fn current() -> Self {
        CURRENT.get()
    }

    /// Runs `ask` with this question.
    pub fn scope<T>(self, ask: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(self));
        ask()
    }
}

/// Restores the outer question, also after a panic.
struct Restore(Question);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}
