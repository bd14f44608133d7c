//! An upgraded authorizer continues from a release's settings and cache, even while the cluster is down.

use super::{releases_with, text_of};
use authorizer::Config;
use authorizer::cluster::Cache;
use authorizer::decision::Authorizer;
use events::keyring::Keyring;
use events::time::Timestamp;
use std::net::Ipv4Addr;
use std::sync::Arc;

#[test]
fn a_released_access_token_is_accepted_from_a_released_cache() {
    for release in releases_with("files/authorizer") {
        let (files, dir) = (release.join("files"), tempfile::tempdir().unwrap());
        ops_present::dirs::copy_dir(&files.join("authorizer"), dir.path(), |_| false).unwrap();
        let cluster = Keyring::from_json(&text_of(files.join("cluster/keyring.json"))).unwrap().cluster;
        let config = Config::load(&files.join("authorizer.toml")).unwrap();
        let authorizer = Arc::new(Authorizer::new(config, platform::crypto_engine::node_engine()));
        let cache = Cache::open(dir.path(), cluster, authorizer.clone()).unwrap();
        assert!(nodes::api::FeedCursor::parse(&cache.cursor().unwrap()).is_some());

        let now = Timestamp::from_millis(text_of(release.join("time.txt")).trim().parse().unwrap());
        let token = text_of(files.join("player/token"));
        let check =
            |needed| authorizer.check(Some(token.trim()), Some(needed), Ipv4Addr::LOCALHOST.into(), now);
        check("tv").unwrap();
        check("sports").unwrap_err();
    }
}
