//! Follows docs/service/api.md as written.

use super::Guide;
use crate::shell::blocks;

const GUIDE: &str = "docs/service/api.md";

#[test]
fn the_guide_protects_a_json_api() {
    let Some(Guide { mut shell, authorizer, site, remaining_steps, .. }) = Guide::follow(GUIDE, "", 1) else {
        return;
    };
    let without_line_ends = |text: &str| Vec::from_iter(text.lines().map(|line| line.trim_end().to_owned()));
    assert_eq!(
        without_line_ends(&shell.run(&remaining_steps[0])),
        without_line_ends(&blocks(GUIDE, "text")[1])
    );

    // The API takes the place of a second relay, so a repeated request would succeed.
    let status = shell.run(&format!(
        r#"api=$(sed -n 's|^upstream = "http://\(.*\)"|\1|p' edge/authorizer.toml)
        sed -i "/upstream muster_relay/,/}}/s/server .* backup/server $api backup/" site/muster-http.conf
        kill '%?nginx.conf' && wait '%?nginx.conf'
        nginx -p "$PWD/site" -c nginx.conf -g "daemon off; user $(id -un) $(id -gn);" >nginx.log 2>&1 &
        until curl -fs -o /dev/null http://{site}/muster/jwks.json; do sleep 0.1; done
        curl -s -o /dev/null -w 'status=%{{http_code}}' -X PUT -H "Muster-Token: $token" http://{site}/report >status & put=$!
        until curl -s http://{authorizer}/metrics | grep -q '_open_streams 1'; do kill -0 $put; done
        kill -KILL '%?authorizer.toml'
        {{ wait $put; }} 2>/dev/null
        cat status"#
    ));
    // The shell may report the killed job before or after that.
    assert!(status.contains("status=502"), "{status}");
}
