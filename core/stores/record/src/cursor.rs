//! Follows the pages of a listing, which a faulty server may never end.

use leasehold_engine::{Error, ErrorKind, Result};

/// That is 250,000 records on Kubernetes and S3, and a table of 1 GB on DynamoDB.
const MAX_PAGES: u32 = 1000;

#[derive(Default)]
pub(crate) struct Cursor {
    position: Option<String>,
    pages: u32,
}

impl Cursor {
    /// Returns the store's name for the next page, or `None` for the first.
    pub(crate) fn position(&self) -> Option<&str> {
        self.position.as_deref()
    }

    /// Moves to the page `next`, or fails if the listing does not seem to end.
    pub(crate) fn advance(&mut self, next: String) -> Result<()> {
        let endless = |problem: &str| {
            Error::new(ErrorKind::StoreFailed, format!("cannot list the records: {problem}"))
        };
        if self.position() == Some(&next) {
            return Err(endless("the server keeps returning the same page"));
        }
        self.pages += 1;
        if self.pages >= MAX_PAGES {
            return Err(endless(&format!("the server has more than {MAX_PAGES} pages")));
        }
        self.position = Some(next);
        Ok(())
    }
}
