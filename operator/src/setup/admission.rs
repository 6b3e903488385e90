//! Checks that the admission policy `weft-setup` is in force: the API server must refuse a Job that
//! differs from the template, the CronJob `weft-setup`.
//!
//! An API server stops following CronJobs when the last policy with one as its parameter is
//! deleted, and starts again only with its own restart. After a reinstallation it may therefore
//! admit every Job of weft's, and no object shows that.
//!
//! Must not: create a Job. The request is a dry run.

use std::time::Duration;

use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Api, Client, Resource as _};

use super::TEMPLATE;
use super::late::REPORT_PERIOD;
use crate::events::warn_about;

/// Reports with an Event on the template while the policy is not in force. Never returns.
pub(super) async fn watch(client: Client, namespace: &str) {
    let templates = Api::<CronJob>::namespaced(client.clone(), namespace);
    let jobs = Api::namespaced(client.clone(), namespace);
    tokio::time::sleep(GRACE).await;
    loop {
        // Node setup reports a missing template, and an API server that does not answer.
        if let Ok(template) = templates.get(TEMPLATE).await
            && admits_another_command(&jobs, &template).await
        {
            let note = "weft: the API server admits Jobs of weft's that differ from this template, so weft's token is root on every node; apply the \
                        ValidatingAdmissionPolicy weft-setup, and if it exists, restart the API servers";
            warn_about(&client, &template.object_ref(&()), "NotRestricted", note).await;
        }
        tokio::time::sleep(REPORT_PERIOD).await;
    }
}

/// Returns whether the API server would create a Job that runs another command than the template.
async fn admits_another_command(jobs: &Api<Job>, template: &CronJob) -> bool {
    let template = template.spec.as_ref();
    let mut spec = template.and_then(|it| it.job_template.spec.clone());
    let pods = spec.iter_mut().flat_map(|spec| &mut spec.template.spec);
    for container in pods.flat_map(|pod| &mut pod.containers) {
        container.command = Some(vec!["true".to_owned()]);
    }
    let job = Job {
        metadata: ObjectMeta {
            name: Some(format!("{TEMPLATE}-admission-check")),
            ..ObjectMeta::default()
        },
        spec,
        status: None,
    };
    let dry_run = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    jobs.create(&dry_run, &job).await.is_ok()
}

/// Time before the first check. An API server needs some seconds to put a new policy into force.
const GRACE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::setup::tests::admitting;

    #[tokio::test]
    async fn a_dry_run_with_another_command_shows_whether_the_policy_is_in_force() {
        let pod = json!({"containers": [{"name": "setup", "command": ["sh"]}]});
        let job = json!({"spec": {"template": {"spec": pod}}});
        let template = json!({"spec": {"schedule": "", "jobTemplate": job}});
        let template: CronJob = serde_json::from_value(template).unwrap();
        let with_policy = admitting(|_, job| job.to_string().contains(r#""command":["sh"]"#));
        let without = admitting(|query, _| query.contains("dryRun=All"));
        for (client, expected) in [(with_policy, false), (without, true)] {
            let jobs = Api::default_namespaced(client);
            assert_eq!(admits_another_command(&jobs, &template).await, expected);
        }
    }
}
