//! Emulates a kubelet with Docker for a single-replica StatefulSet: volumes, then the init container, then the
//! container.

use super::docker::{Container, Network};
use serde_json::{Value, json};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use tests::wait::block_until;

/// The part of Kubernetes that runs pods. Secrets and volumes are folders in `dir`.
pub struct Kubelet {
    pub network: Network,
    pub dir: PathBuf,
}

/// A pod that is running either its init container or its main container.
pub struct Pod {
    set: Value,
    pub running: Container,
}

impl Kubelet {
    /// Starts the first container of the StatefulSet `name`, as it was applied last.
    pub fn create(&self, name: &str) -> Pod {
        let applied = std::fs::read_to_string(self.dir.join("applied.yaml")).unwrap();
        let objects: Vec<Value> = serde_saphyr::from_multiple(&applied).unwrap();
        let is_it = |it: &Value| it["kind"] == "StatefulSet" && it["metadata"]["name"] == name;
        let set = objects.into_iter().rfind(is_it).unwrap();
        let first = if spec(&set)["initContainers"].is_null() { "containers" } else { "initContainers" };
        Pod { running: self.run(&set, first), set }
    }

    /// Waits for the success of the init container, and starts the container.
    pub fn go_on(&self, Pod { set, running }: Pod) -> Pod {
        block_until("the init container ends", || running.exit_code().is_some());
        assert_eq!(running.exit_code(), Some(0));
        Pod { running: self.run(&set, "containers"), set }
    }

    pub fn volume(&self, claim: &str) -> PathBuf {
        self.dir.join("volumes").join(claim)
    }

    fn run(&self, set: &Value, kind: &str) -> Container {
        let (pod, container) = (spec(set), &spec(set)[kind][0]);
        let user = &pod["securityContext"];
        let mut options = vec![
            format!("--network={}", self.network.name),
            format!("--network-alias={}", text(&set["spec"]["serviceName"])),
            format!("--user={}:{}", user["runAsUser"], user["runAsGroup"]),
            format!("--read-only={}", container["securityContext"]["readOnlyRootFilesystem"]),
            format!("--cap-drop={}", text(&container["securityContext"]["capabilities"]["drop"][0])),
            "--no-healthcheck".to_owned(),
        ];
        options.extend(container["workingDir"].as_str().map(|dir| format!("--workdir={dir}")));
        options.extend(
            each(&container["env"]).map(|it| format!("--env={}={}", text(&it["name"]), text(&it["value"]))),
        );
        for mount in each(&container["volumeMounts"]) {
            let templates = each(&set["spec"]["volumeClaimTemplates"]).map(|it| &it["metadata"]["name"]);
            let claims = templates.map(|name| {
                let claim = format!("{}-{}-0", text(name), text(&set["metadata"]["name"]));
                json!({ "name": name, "persistentVolumeClaim": { "claimName": claim } })
            });
            let mut volumes = each(&pod["volumes"]).cloned().chain(claims);
            let volume = &volumes.find(|volume| volume["name"] == mount["name"]).unwrap();
            let mut source = self.prepare(volume, u32::try_from(user["fsGroup"].as_u64().unwrap()).unwrap());
            source.extend(mount["subPath"].as_str());
            let (target, is_read_only) = (text(&mount["mountPath"]), mount["readOnly"] == true);
            options
                .push(format!("--mount=type=bind,src={},dst={target},ro={is_read_only}", source.display()));
        }
        let name = format!(
            "{}-{}-0-{}",
            self.network.name,
            text(&set["metadata"]["name"]),
            text(&container["name"])
        );
        let image =
            text(&container["image"]).strip_prefix("registry/").unwrap().strip_suffix(":tag").unwrap();
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        Container::run(&name, &options, image, &each(&container["args"]).map(text).collect::<Vec<_>>())
    }

    /// Volumes belong to root and the pod's group. A new one has a fresh file system.
    fn prepare(&self, volume: &Value, group: u32) -> PathBuf {
        let give = |path: &Path, mode| {
            chown(path, Some(0), Some(group)).unwrap();
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        if let Some(secret) = volume["secret"]["secretName"].as_str() {
            let dir = self.dir.join("secrets").join(secret);
            std::fs::read_dir(&dir).unwrap().for_each(|file| give(&file.unwrap().path(), 0o440));
            give(&dir, 0o2755);
            return dir;
        }
        let dir = self.volume(text(&volume["persistentVolumeClaim"]["claimName"]));
        std::fs::create_dir_all(dir.join("lost+found")).unwrap();
        give(&dir.join("lost+found"), 0o2770);
        give(&dir, 0o2775);
        dir
    }
}

fn spec(set: &Value) -> &Value {
    &set["spec"]["template"]["spec"]
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
