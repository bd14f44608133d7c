//! Rules as readers of earlier feature levels can parse them.

mod level_10;
mod level_11;
