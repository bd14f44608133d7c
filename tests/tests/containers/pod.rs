//! Emulates a kubelet with Docker for a single-replica StatefulSet: volumes, then the init container, then the
//! container.

use super::container::{Container, image};
use super::network::Network;
use serde_json::{Value, json};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use testcontainers::core::{AccessMode, Mount};
use testcontainers::{Healthcheck, ImageExt as _, NetworkAttachment};
use tests::wait::until_true;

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
    pub async fn create(&self, name: &str) -> Pod {
        let applied = std::fs::read_to_string(self.dir.join("applied.yaml")).unwrap();
        let objects: Vec<Value> = serde_saphyr::from_multiple(&applied).unwrap();
        let is_it = |it: &Value| it["kind"] == "StatefulSet" && it["metadata"]["name"] == name;
        let set = objects.into_iter().rfind(is_it).unwrap();
        let first = if spec(&set)["initContainers"].is_null() { "containers" } else { "initContainers" };
        Pod { running: self.run(&set, first).await, set }
    }

    /// Waits for the success of the init container, and starts the container.
    pub async fn go_on(&self, Pod { set, running }: Pod) -> Pod {
        until_true("the init container ends", async || running.exit_code().await.unwrap().is_some()).await;
        assert_eq!(running.exit_code().await.unwrap(), Some(0));
        Pod { running: self.run(&set, "containers").await, set }
    }

    pub fn volume(&self, claim: &str) -> PathBuf {
        self.dir.join("volumes").join(claim)
    }

    async fn run(&self, set: &Value, kind: &str) -> Container {
        let (pod, container) = (spec(set), &spec(set)[kind][0]);
        let user = &pod["securityContext"];
        let limits = &container["securityContext"];
        let network =
            NetworkAttachment::new(&self.network.name).with_alias(text(&set["spec"]["serviceName"]));
        let image_name =
            text(&container["image"]).strip_prefix("registry/").unwrap().strip_suffix(":tag").unwrap();
        let mut request = image(image_name)
            .with_cmd(each(&container["args"]).map(text))
            .with_network(network)
            .with_user(format!("{}:{}", user["runAsUser"], user["runAsGroup"]))
            .with_readonly_rootfs(limits["readOnlyRootFilesystem"].as_bool().unwrap())
            .with_cap_drop(text(&limits["capabilities"]["drop"][0]))
            .with_health_check(Healthcheck::none());
        if let Some(dir) = container["workingDir"].as_str() {
            request = request.with_working_dir(dir);
        }
        for variable in each(&container["env"]) {
            request = request.with_env_var(text(&variable["name"]), text(&variable["value"]));
        }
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
            let access = if mount["readOnly"] == true { AccessMode::ReadOnly } else { AccessMode::ReadWrite };
            let bind = Mount::bind_mount(source.to_str().unwrap(), text(&mount["mountPath"]));
            request = request.with_mount(bind.with_access_mode(access));
        }
        let name = format!(
            "{}-{}-0-{}",
            self.network.name,
            text(&set["metadata"]["name"]),
            text(&container["name"])
        );
        Container::run(&name, request).await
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
