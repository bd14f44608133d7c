//! A revoked credential leaves no way in: not through an isolated node, and not through a token that it issued.

mod isolated_nodes;
mod issued_tokens;
