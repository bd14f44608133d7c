//! What a kiosk's service needs: its own origin, and cookies with name prefixes.

use super::rig::Rig;
use super::{ok, response};

#[test]
fn only_a_page_of_the_proxy_gets_the_origin_of_the_service() {
    let rig = Rig::without_agent();
    let (own, service, site) = (&*format!("http://{}", rig.address), &*rig.origin, &*rig.authorizer.url);
    let (page, site_page) = (format!("{}/a?b", rig.local()), format!("{own}/{}/a?b", rig.secret));
    for (origin, referer, expected) in [
        (own, &*page, [service, &format!("{service}/a?b")]),
        (own, &site_page, [site, &format!("{site}/")]),
        (own, "", [service, ""]),
        ("null", "", ["null", ""]),
        ("http://127.0.0.1:1", "", ["http://127.0.0.1:1", ""]),
        ("https://ads.example", "https://ads.example/", ["https://ads.example", "https://ads.example/"]),
    ] {
        let mut player = rig.request("POST", "/pay", &format!("Origin: {origin}\r\nReferer: {referer}\r\n"));
        let request = rig.serve(&ok(""));
        assert_eq!([request.header("Origin"), request.header("Referer")], expected);
        assert_eq!(player.message().header("Referrer-Policy"), "same-origin");
    }
}

#[test]
fn a_cookie_with_a_prefix_returns_under_its_name_if_it_has_the_promised_attributes() {
    let rig = Rig::without_agent();
    let set = |line: &str, headers: &str| {
        let mut player = rig.request("GET", "/", headers);
        rig.serve(&response(200, &format!("Set-Cookie: {line}\r\n"), ""));
        player.message().header("Set-Cookie").split(';').next().unwrap().to_owned()
    };
    for name in ["__Host-a", "__HOST-a", "__Secure-a", "__Http-a", "__Host-Http-a"] {
        let stored = set(&format!("{name}=1; Secure; HttpOnly; Path=/"), "");
        assert!(!stored.starts_with("__"), "a player would reject {stored}");
        let _player = rig.request("GET", "/", &format!("Cookie: muster-b=2; {stored}\r\n"));
        assert_eq!(rig.serve(&ok("")).header("Cookie"), format!("muster-b=2; {name}=1"));
        for forged in [format!("{stored}; Secure; Path=/"), format!("={stored}")] {
            assert_eq!(set(&forged, ""), "");
        }
    }
    for invalid in [
        "__Secure-a=1",
        "__Http-a=1; Secure",
        "__Host-Http-a=1; Secure; Path=/",
        "__Host-a=1; Secure",
        "__Host-a=1; Secure; Path=/; Domain=127.0.0.1",
    ] {
        assert_eq!(set(invalid, ""), "", "{invalid}");
    }
    let browser = "Sec-Fetch-Mode: navigate\r\n";
    assert_eq!(set("__Secure-a=1; Secure", browser), "__Secure-a=1");
    assert!(set("__Host-a=1; Secure; Path=/", browser).ends_with("-__Host-a=1"));
}
