//! Decorative icons beside texts.

use maud::{Html, html};

/// The strokes of each icon, on a 24×24 grid.
const SHAPES: [(&str, &str); 12] = [
    ("now", "M3 12h4l3-8 4 16 3-8h4"),
    ("cases", "M4 13 6.5 5h11L20 13v6H4zM4 13h5l1 3h4l1-3h5"),
    ("devices", "M4 5h16v11H4zM12 16v4M8 20h8"),
    ("scenarios", "M4 5h16l-6 8v6l-4-2v-4z"),
    ("rollouts", "M12 17V5M7 10l5-5 5 5M5 20h14"),
    ("report", "M4 20h16M7 16v-5M12 16V5M17 16V9"),
    ("changes", "M12 4a8 8 0 1 0 0 16 8 8 0 0 0 0-16M12 8v4l3 2"),
    ("sales", "M4 4h8l8 8-8 8-8-8zM8.5 8.5h.01"),
    ("find", "M11 4a7 7 0 1 0 0 14 7 7 0 0 0 0-14M16 16l4.5 4.5"),
    ("well", "M5 12.5 10 17.5 19.5 7"),
    ("look", "M12 6v7.5M12 17.5v.5"),
    ("next", "M9 6l6 6-6 6"),
];

pub(super) fn icon(name: &str) -> Html {
    let shape = SHAPES.iter().find(|(known, _)| *known == name).map_or("", |(_, shape)| shape);
    html! {
        svg.icon viewBox="0 0 24 24" aria-hidden="true" focusable="false" { path d=(shape) {} }
    }
}

/// The logo: rows of terminals, one of which differs.
pub(super) fn mark() -> Html {
    html! {
        svg.mark viewBox="0 0 22 22" aria-hidden="true" focusable="false" {
            path d="M1 1h5v5H1zM8.5 1h5v5h-5zM16 1h5v5h-5zM1 8.5h5v5H1zM8.5 8.5h5v5h-5zM1 16h5v5H1zM8.5 16h5v5h-5zM16 16h5v5h-5z" {}
            path.odd d="M16 8.5h5v5h-5z" {}
        }
    }
}
