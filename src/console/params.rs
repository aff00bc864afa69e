//! The fields of a request's query and form, and the links that vary them.

use std::str::FromStr;

use crate::PageError;
use crate::text::link;
use ottla_base::common::quoted;

const FIELDS_MAX: usize = 10_000;
const ROWS_PER_PAGE: usize = 50;

#[derive(Clone, Default)]
pub struct Params {
    /// Without its slash.
    pub path: String,
    fields: Vec<(String, String)>,
}

/// Which part of a list a page shows.
pub(crate) struct Pager {
    pub first: usize,
    pub last: usize,
    pub total: usize,
    pub previous: Option<String>,
    pub next: Option<String>,
}

impl Params {
    pub fn parse(path: &str, query: &str, form: &[u8]) -> Self {
        let fields = form_urlencoded::parse(query.as_bytes()).chain(form_urlencoded::parse(form));
        let fields =
            fields.take(FIELDS_MAX).map(|(name, value)| (name.into_owned(), value.into_owned()));
        Self { path: path.to_owned(), fields: fields.collect() }
    }

    /// A missing field is empty.
    pub fn get(&self, name: &str) -> &str {
        self.fields.iter().find(|field| field.0 == name).map_or("", |field| &field.1)
    }

    pub fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    /// Returns `None` for a blank field.
    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, PageError> {
        let text = self.get(name).trim();
        let number = (!text.is_empty()).then(|| text.parse()).transpose();
        number.map_err(|_| {
            PageError::invalid(format!("{} is not a valid number for “{name}”.", quoted(text)))
        })
    }

    /// Whether a row with this name passes the filter box.
    pub(crate) fn name_filter(&self) -> impl Fn(&str) -> bool + use<> {
        let wanted = self.get("q").trim().to_lowercase();
        move |name| wanted.is_empty() || name.to_lowercase().contains(&wanted)
    }

    /// The link to this view with one field changed. It begins at the first page again.
    pub(crate) fn with(&self, name: &str, value: &str) -> String {
        let others =
            self.fields.iter().filter(|it| ![name, "page", "notice"].contains(&it.0.as_str()));
        let fields = others.map(|it| (it.0.as_str(), it.1.as_str())).chain([(name, value)]);
        link(&self.path, &Vec::from_iter(fields))
    }

    /// Cuts `rows` down to the page that was asked for.
    pub(crate) fn paginate<T>(&self, rows: &mut Vec<T>) -> Pager {
        let (total, page_count) = (rows.len(), rows.len().div_ceil(ROWS_PER_PAGE).max(1));
        let page = self.get("page").parse().unwrap_or(1).clamp(1, page_count);
        rows.truncate(page * ROWS_PER_PAGE);
        let skipped = rows.drain(..(page - 1) * ROWS_PER_PAGE).count();
        let to = |page: usize| {
            (1..=page_count).contains(&page).then(|| self.with("page", &page.to_string()))
        };
        Pager {
            first: skipped + 1,
            last: skipped + rows.len(),
            total,
            previous: to(page - 1),
            next: to(page + 1),
        }
    }
}
