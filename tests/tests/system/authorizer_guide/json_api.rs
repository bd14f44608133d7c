//! Follows docs/service/api.md as written.

use super::Guide;
use crate::shell::blocks;

const GUIDE: &str = "docs/service/api.md";

#[test]
fn the_guide_protects_a_json_api() {
    let Some(Guide { mut shell, remaining_steps, .. }) = Guide::follow(GUIDE, "", 1) else { return };
    let without_line_ends = |text: &str| Vec::from_iter(text.lines().map(|line| line.trim_end().to_owned()));
    assert_eq!(
        without_line_ends(&shell.run(&remaining_steps[0])),
        without_line_ends(&blocks(GUIDE, "text")[1])
    );
}
