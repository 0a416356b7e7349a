//! Matches the attachment parts of a document to the entries in its `_attachments` object.

use super::MultipartError;

/// Returns, for each attachment part, the index of its entry in `entry_names`.
///
/// `entry_names` holds the keys of the `_attachments` entries that have `follows: true`, in the
/// order in which JavaScript enumerates them. `filenames` holds the
/// [`filename`](super::AttachmentHeaders::filename) of each part, in stream order.
///
/// Parts are matched by name if every filename is unique and identifies exactly one entry.
/// Otherwise they are matched by position. Neither method works in all cases:
///
/// - A server may omit filenames, and CouchDB does not escape them, so a name that contains a line
///   break does not arrive intact.
/// - CouchDB writes the parts in the order of the entries (`couch_doc:doc_to_multi_part_stream`),
///   but `JSON.parse` can lose that order, because JavaScript objects list integer keys first.
///
/// The caller is responsible for checking lengths and digests.
///
/// # Errors
///
/// - [`MultipartError::AttachmentCount`] if the two slices differ in length.
/// - [`MultipartError::AttachmentOrder`] if matching by name fails and positions are unreliable,
///   because a filename contradicts them or JavaScript may have reordered the entries.
pub fn match_attachments(
    entry_names: &[&str],
    filenames: &[Option<&str>],
) -> Result<Vec<usize>, MultipartError> {
    if entry_names.len() != filenames.len() {
        return Err(MultipartError::AttachmentCount);
    }

    let matches_by_name: Vec<_> = filenames
        .iter()
        .map(|&filename| {
            unique_index(filenames, &filename)?;
            unique_index(entry_names, &filename?)
        })
        .collect();
    if let Some(entry_indices) = matches_by_name.iter().copied().collect() {
        return Ok(entry_indices);
    }

    let name_contradicts_order = matches_by_name
        .iter()
        .enumerate()
        .any(|(part_index, entry_index)| entry_index.is_some_and(|index| index != part_index));
    let may_be_reordered =
        entry_names.len() > 1 && entry_names.iter().any(|name| is_integer_key(name));
    if name_contradicts_order || may_be_reordered {
        return Err(MultipartError::AttachmentOrder);
    }
    Ok((0..filenames.len()).collect())
}

/// Returns the index of `item` if it occurs exactly once in `items`.
///
/// The search is linear because a document has few attachments, and a `HashMap` would add 2 kB
/// after gzip to the WebAssembly module.
fn unique_index<T: PartialEq>(items: &[T], item: &T) -> Option<usize> {
    let index = items.iter().position(|other| other == item)?;
    (!items[index + 1..].contains(item)).then_some(index)
}

/// Returns `true` if JavaScript may treat `name` as an integer key and list it before other keys.
/// Engines differ in the largest such integer, so no upper bound is applied.
fn is_integer_key(name: &str) -> bool {
    let is_all_digits = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit());
    is_all_digits && (name == "0" || !name.starts_with('0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use MultipartError::{AttachmentCount, AttachmentOrder};

    /// Calls `match_attachments` for parts that all have a filename.
    fn match_named(entry_names: &[&str], filenames: &[&str]) -> Result<Vec<usize>, MultipartError> {
        let filenames: Vec<Option<&str>> = filenames.iter().copied().map(Some).collect();
        match_attachments(entry_names, &filenames)
    }

    #[test]
    fn matches_by_name_regardless_of_order() {
        assert_eq!(match_named(&["0", "b"], &["b", "0"]), Ok(vec![1, 0]));
        assert_eq!(
            match_named(&["a", "b", "c"], &["c", "a", "b"]),
            Ok(vec![2, 0, 1])
        );
        assert_eq!(match_named(&[], &[]), Ok(vec![]));
    }

    #[test]
    fn matches_by_position_if_filenames_are_altered_or_missing() {
        assert_eq!(
            match_named(&["a\r\nb: c", "d"], &["a", "d"]),
            Ok(vec![0, 1])
        );
        assert_eq!(
            match_named(&["a\"\r\nb: c", "a"], &["a", "a"]),
            Ok(vec![0, 1])
        );
        assert_eq!(
            match_attachments(&["a", "b"], &[None, None]),
            Ok(vec![0, 1])
        );
        assert_eq!(match_attachments(&["7"], &[None]), Ok(vec![0]));
        assert_eq!(match_named(&["é", "b"], &["e\u{301}", "b"]), Ok(vec![0, 1]));
    }

    #[test]
    fn does_not_match_by_position_if_javascript_may_have_reordered_the_keys() {
        let filenames = [None, None];
        assert_eq!(
            match_attachments(&["0", "b"], &filenames),
            Err(AttachmentOrder)
        );
        assert_eq!(
            match_attachments(&["b", "42"], &filenames),
            Err(AttachmentOrder)
        );
        // JavaScript does not treat these as integer keys, so their order is preserved.
        for name in ["007", "-1", "1.5", "", "1e3"] {
            assert_eq!(
                match_attachments(&["b", name], &filenames),
                Ok(vec![0, 1]),
                "{name}"
            );
        }
    }

    #[test]
    fn does_not_match_by_position_if_a_filename_contradicts_it() {
        assert_eq!(match_named(&["a", "b"], &["b", "x"]), Err(AttachmentOrder));
        assert_eq!(
            match_attachments(&["a", "b"], &[None, Some("a")]),
            Err(AttachmentOrder)
        );
    }

    #[test]
    fn rejects_missing_and_extra_parts() {
        assert_eq!(match_named(&["a", "b"], &["a"]), Err(AttachmentCount));
        assert_eq!(match_named(&["a"], &["a", "b"]), Err(AttachmentCount));
        assert_eq!(match_named(&[], &["a"]), Err(AttachmentCount));
    }
}
