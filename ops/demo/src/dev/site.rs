//! The protected site of the development cluster: an authorizer, and the demo service behind it.

use super::stage::Stage;
use crate::programs::Programs;
use crate::service::{AuthorizerProcess, DemoService};
use anyhow::Result;

pub(super) struct ProtectedSite {
    pub demo: DemoService,
    pub authorizer: AuthorizerProcess,
}

impl ProtectedSite {
    /// `settings` are those of the authorizer, as TOML.
    pub async fn start(
        programs: &Programs,
        stage: &Stage,
        settings: &str,
        say: &dyn Fn(&str),
    ) -> Result<Self> {
        say("starting an authorizer and the demo service");
        let (context, dir) = (stage.cluster.authorizer_context(), stage.dir.join("authorizer"));
        let authorizer = AuthorizerProcess::start(&programs.muster, &context, &dir, settings).await?;
        let media = stage.dir.join("media");
        ops_present::dirs::create_dir(&media)?;
        Ok(ProtectedSite { demo: DemoService::start(authorizer.address(), media).await?, authorizer })
    }
}
