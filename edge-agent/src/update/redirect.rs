//! Checks where a redirect may lead. Pure.
//!
//! The signed offer protects the contents, wherever they come from. But a server, or an attacker on the network, must
//! not be able to make a million terminals send requests to addresses that only they can reach.

use hyper::Uri;

/// Resolves the redirect target `to` against `from`. Returns `None` if it contains credentials.
pub(super) fn place_beside(from: &Uri, to: &str) -> Option<String> {
    let to = to.split('#').next().unwrap_or(to);
    let (scheme, authority) = (from.scheme_str()?, from.authority()?.as_str());
    let folder = from.path().rsplit_once('/').map_or("", |(folder, _)| folder);
    let url = if to.split_once("://").is_some_and(|(scheme, _)| !scheme.contains(['/', '?'])) {
        to.to_owned()
    } else if to.starts_with("//") {
        format!("{scheme}:{to}")
    } else if to.starts_with('?') {
        format!("{scheme}://{authority}{}{to}", from.path())
    } else if to.starts_with('/') {
        format!("{scheme}://{authority}{to}")
    } else {
        format!("{scheme}://{authority}{folder}/{to}")
    };
    let uri: Uri = url.parse().ok()?;
    (!uri.authority()?.as_str().contains('@')).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Reach;

    #[test]
    fn redirect_locations_are_resolved_in_all_common_forms() {
        let from: Uri = "https://a.example/updates/box/8?x=1".parse().unwrap();
        for (to, expected) in [
            ("https://cdn.example:8443/8#top", "https://cdn.example:8443/8"),
            ("//cdn.example/8", "https://cdn.example/8"),
            ("/8?y=2", "https://a.example/8?y=2"),
            ("/cache?from=http://x/", "https://a.example/cache?from=http://x/"),
            ("?from=http://x/", "https://a.example/updates/box/8?from=http://x/"),
            ("9", "https://a.example/updates/box/9"),
        ] {
            assert_eq!(place_beside(&from, to).as_deref(), Some(expected));
        }
        for wrong in ["https://user:word@a.example/8", "http://", "https://a b/"] {
            assert_eq!(place_beside(&from, wrong), None, "{wrong}");
        }
    }

    #[test]
    fn addresses_are_classified_and_ordered_as_public_site_local_or_link_local() {
        let reach = |text: &str| Reach::of(text.parse().unwrap());
        for link in ["127.0.0.1", "169.254.169.254", "0.0.0.0", "::1", "fe80::1", "::", "::ffff:127.0.0.1"] {
            assert_eq!(reach(link), Reach::Link, "{link}");
        }
        for site in ["10.0.0.1", "172.16.0.1", "192.168.1.1", "100.64.0.1", "fd00::1", "::ffff:10.0.0.1"] {
            assert_eq!(reach(site), Reach::Site, "{site}");
        }
        for everywhere in ["192.0.2.1", "2001:db8::1"] {
            assert_eq!(reach(everywhere), Reach::Everywhere, "{everywhere}");
        }
        assert!(Reach::Everywhere < Reach::Site && Reach::Site < Reach::Link);
    }

    #[test]
    fn the_scope_of_a_host_name_is_classified_without_a_resolver() {
        for (names, reach) in [
            (&["localhost", "A.Localhost.", "127.0.0.1", "127.1", "0x7f000001", "::1"][..], Reach::Link),
            (&["10.0.0.1", "router", "till.shop.local"], Reach::Site),
            (&["files.example.net", "3.example.net", "192.0.2.1"], Reach::Everywhere),
        ] {
            assert!(names.iter().all(|name| Reach::of_name(name) == reach), "{names:?}");
        }
    }
}
