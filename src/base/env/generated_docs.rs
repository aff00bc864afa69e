//! Lets tests keep the generated sections of the documentation in step with the code.

use std::fs;
use std::sync::Mutex;

/// Tests run in parallel, and several of them may rewrite the same page.
static PAGE_LOCK: Mutex<()> = Mutex::new(());

/// Asserts that `page`, a path from the repository's root, has `markdown` between the lines
/// `<!-- generated: {section} -->` and `<!-- end generated -->`. With `UPDATE_DOCS` set in the
/// environment, it rewrites that section instead.
pub fn assert_current(page: &str, section: &str, markdown: &str) {
    let _guard = PAGE_LOCK.lock();
    let path = crate::repository_root().join(page);
    let actual = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{page}: {error}"));
    let expected = replace_section(&actual, section, markdown)
        .unwrap_or_else(|| panic!("{page} has no generated section `{section}`"));
    if actual != expected {
        assert!(
            std::env::var_os("UPDATE_DOCS").is_some(),
            "section `{section}` of {page} is stale; run this test with UPDATE_DOCS=1"
        );
        fs::write(&path, expected).unwrap_or_else(|error| panic!("{page}: {error}"));
    }
}

fn replace_section(page: &str, section: &str, markdown: &str) -> Option<String> {
    let opening = format!("<!-- generated: {section} -->");
    let start = page.find(&opening)? + opening.len();
    let end = start + page[start..].find("<!-- end generated -->")?;
    Some(format!("{}\n\n{}\n\n{}", &page[..start], markdown.trim(), &page[end..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_is_replaced() {
        let section = |name, text| {
            format!("<!-- generated: {name} -->\n\n{text}\n\n<!-- end generated -->\n")
        };
        let page = |middle| [section("a", "1"), section("b", middle), section("c", "3")].concat();
        assert_eq!(replace_section(&page("old"), "b", "new\n"), Some(page("new")));
        assert_eq!(replace_section(&page("old"), "d", "new\n"), None);
    }
}
