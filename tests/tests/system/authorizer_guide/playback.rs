//! ffmpeg plays the guide's film through the local proxy, while the authorizers are disturbed.

use super::Guide;
use crate::streaming::{Connection, WEBSOCKET, start_service};

/// `play NAME PATH [OPTION…]` writes one checksum for each frame to the file NAME.
const FUNCTIONS: &str = r#"
play() { exec ffmpeg -nostdin -v error -probesize 32k -analyzeduration 100k "${@:3}" -i "$(cat terminal/url)$2" -flush_packets 1 -f framecrc - >"$1" 2>"$1.log"; }
frames() { cat "$1" 2>/dev/null | grep -c '^0,' || true; }
await_frames() { until (( $(frames "$1") >= $2 )); do sleep 0.1; done; }
start() { muster authorizer --config "edge/$1.toml" --state-dir "edge/state-$1" >>authorizer.log 2>&1 & printf -v "$1" %s $!; }
restart() { kill "${!1}"; wait "${!1}"; sleep 1; start "$1"; until curl -fs "http://$2/health/ready"; do sleep 0.1; done; }
"#;

#[test]
fn every_frame_arrives_across_renewals_a_restart_and_a_key_rotation_until_the_device_is_revoked() {
    let Some(mut guide) = Guide::set_up("token_lifetime = '4s'") else { return };
    let Guide { shell, authorizer, .. } = &mut guide;
    shell.run(FUNCTIONS);
    shell.run(&format!(
        "echo \"routes = {{ '/live/socket' = '{}' }}\" >>edge/authorizer.toml
        authorizer=$(jobs -p '%?edge/authorizer.toml')
        play film /film/master.m3u8 -re & film=$!
        await_frames film 50
        restart authorizer {authorizer}
        play live /live/channel.ts & live=$!",
        start_service()
    ));
    let url = shell.run("cat terminal/url");
    let (proxy, secret) = url.trim().strip_prefix("http://").unwrap().split_once('/').unwrap();
    let mut socket = Connection::get(proxy, &format!("/{secret}/live/socket"), WEBSOCKET);
    shell.run("muster authorizer rotate-keys --reason test; wait $film");
    let expected = shell.run(
        "ffmpeg -nostdin -v error -i site/media/film/master.m3u8 -f framecrc - | awk '/^0,/ { print $NF }'",
    );
    assert_eq!(expected.lines().count(), 500);
    assert_eq!(
        shell.run("awk '/^0,/ { print $NF }' film"),
        expected,
        "{}",
        shell.run("cat film.log proxy.log")
    );
    assert!(!shell.run("muster flag list --json").contains("dev_"));
    assert!(socket.echoes(), "{}", socket.outcome());

    shell.run(
        "play again /film/master.m3u8 -readrate 0.5 & again=$!
        await_frames again 1; await_frames live 1; kill -0 $live
        muster device revoke \"$device\" --reason test --yes
        wait $again $live || true",
    );
    socket.wait_until_closed();
    for name in ["again", "live"] {
        assert!(shell.run(&format!("frames {name}")).trim().parse::<u32>().unwrap() < 500, "{name}");
    }
    let closed = shell.run(&format!(
        "curl -s http://{authorizer}/metrics | grep 'closed_streams.*revoked' | cut -d ' ' -f 2"
    ));
    assert_eq!(closed, "2\n");
}

#[test]
fn nginx_fails_no_request_while_authorizers_restart_in_turn_or_hang() {
    let Some(mut guide) = Guide::set_up("") else { return };
    let (Guide { shell, authorizer, site, .. }, second) = (&mut guide, ops_demo::ports::free(1).unwrap()[0]);
    shell.run(FUNCTIONS);
    let reload_nginx = "kill '%?nginx.conf' && wait '%?nginx.conf'
        nginx -p \"$PWD/site\" -c nginx.conf -g 'daemon off;' >nginx.log 2>&1 &
        until curl -fs $site/help/; do sleep 0.1; done";
    shell.run(&format!(
        "site=http://{site} authorizer=$(jobs -p '%?edge/authorizer.toml')
        sed '/^upstream/d; s/{authorizer}/{second}/' edge/authorizer.toml >edge/second.toml
        start second
        until curl -fs http://{second}/health/ready; do sleep 0.1; done
        sed -i '/server {authorizer}/{{p; s/{authorizer}/{second}/}}' site/muster-http.conf
        sed -i '/include muster-server.conf/a location ~ \\\\.(m3u8|ts)$ {{ root media; }}' site/nginx.conf
        sed -i '/check.sports;/a location /sports/live/ {{ include muster-relay.conf; }}' site/nginx.conf
        {reload_nginx}
        renew() {{ token=$(muster-agent --config terminal/agent.toml access-token --url $site --file terminal/token --renew); }}
        status() {{ curl -s -o /dev/null -w '%{{http_code}}\\n' -H \"Muster-Token: $token\" \"$site$1\"; }}
        renew
        until test -e enough; do status /api; sleep 0.05; done >statuses & requests=$!
        restart authorizer {authorizer}; restart second {second}; restart authorizer {authorizer}
        kill -STOP $second; renewed=yes; renew && renew || renewed=no; kill -CONT $second
        touch enough; wait $requests"
    ));
    assert_eq!(shell.run("echo $renewed; sort -u statuses"), "yes\n200\n");
    assert_eq!(shell.run("status /film/master.m3u8; status /sports/final.m3u8"), "200\n403\n");
    assert_eq!(shell.run("status /sports/live/1.ts"), "403\n", "a relayed location inherits the entitlement");

    shell.run("kill $authorizer $second; wait $authorizer $second");
    assert_eq!(shell.run("status /api; status /live/channel.ts"), "503\n503\n");
    shell.run(&format!("sed -i 's/default 0;/default 1;/' site/muster-http.conf\n{reload_nginx}"));
    assert_eq!(shell.run("curl -s -H 'Muster-Device: forged' $site/api"), "hello \n");
    shell.run("until grep -q '/api .* 200 .*unavailable' site/access.log; do sleep 0.1; done");
}
