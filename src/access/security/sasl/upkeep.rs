//! Creates the first users of a cluster, and removes expired delegation tokens.

use super::logins::Logins;
use super::users_file::Users;
use highwater_metadata::access::change::AccessChange;
use highwater_metadata::intent::{ControllerChannel, Intent, IntentAnswer};
use highwater_metadata::quorum::Quorum;
use highwater_platform::clock;
use highwater_platform::stop::stopped;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
const SEED_PAUSE: Duration = Duration::from_secs(1);

/// Tries once to create the first users, and leaves the rest to a task. A start must not wait for success: the
/// controller refuses until the last node of a rolling upgrade has restarted.
pub async fn start(
    logins: &Logins,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
    mut stop: watch::Receiver<bool>,
) {
    let upkeep = Upkeep { first_users: logins.first_users.clone(), quorum, controller };
    let needs_users = !logins.mechanisms.is_empty() && logins.rules().issuer.is_none() && logins.plain_users.is_empty();
    if let Err(reason) = upkeep.seed_users().await {
        logging::warn!(reason, "cannot create the first users yet; this node keeps trying");
    } else if needs_users && upkeep.quorum.image().access.users.is_empty() {
        logging::warn!("nobody can log in, because the cluster has no users; run `highwater user create`");
    }
    let interval = logins.token_check_interval;
    tokio::spawn(async move {
        tokio::select! {
            () = upkeep.run(interval) => {}
            () = stopped(&mut stop) => {}
        }
    });
}

struct Upkeep {
    first_users: Users,
    quorum: Quorum,
    controller: Arc<dyn ControllerChannel>,
}

impl Upkeep {
    async fn run(&self, token_check_interval: Duration) {
        while self.seed_users().await.is_err() {
            sleep(SEED_PAUSE).await;
        }
        loop {
            sleep(token_check_interval).await;
            let now_ms = clock::wall_ms();
            let has_expired = self.quorum.image().access.tokens.values().any(|token| token.expiry_ms < now_ms);
            if has_expired && let Err(reason) = self.submit(AccessChange::RemoveExpiredTokens { now_ms }).await {
                logging::debug!(reason, "cannot remove expired delegation tokens; the next check tries again");
            }
        }
    }

    async fn seed_users(&self) -> Result<(), String> {
        if !self.first_users.is_empty() && !self.quorum.image().access.has_seeded_users {
            self.submit(AccessChange::SeedUsers(self.first_users.clone())).await?;
            logging::info!("the cluster has its first users");
        }
        Ok(())
    }

    async fn submit(&self, change: AccessChange) -> Result<(), String> {
        match self.controller.submit(Intent::ChangeAccess(vec![change]), SUBMIT_TIMEOUT).await {
            Ok(IntentAnswer::Results(results)) => {
                results.into_iter().try_for_each(|result| result.map_err(|error| error.to_string()))
            }
            Ok(_) => Err("the controller's answer does not match the request".into()),
            Err(error) => Err(error.to_string()),
        }
    }
}
