//! The channel to an admin port, which adds the caller's credentials to each call.
//!
//! An admin token always decides, and so does a client certificate with a role. A login of the other ports is sent only
//! over TLS, and only to a node that says that it takes logins.

use super::staleness::ObservedChannel;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_proto::admin::logins_client::LoginsClient;
use highwater_proto::admin::{DescribeCallerRequest, DescribeLoginsRequest};
use highwater_security::client_settings::ClientSettings;
use highwater_security::oidc::renewal::RenewalError;
use highwater_security::sasl::client::Login;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::OnceCell;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, header};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::Error;
use tonic::{Code, Status};

/// The channel notes the kind of its login in this header of a response, so that an error gets fitting advice.
const LOGIN_MARK: &str = "highwater-cli-login";
const OPEN_PATHS: [&str; 2] = ["/grpc.health.v1.Health/Check", "/highwater.admin.v1.Logins/Describe"];

/// Cheap to clone.
#[derive(Clone)]
pub struct AdminChannel {
    channel: ObservedChannel,
    credentials: Arc<Credentials>,
}

enum Credentials {
    None,
    Token(HeaderValue),
    Login(OfferedLogin),
}

struct OfferedLogin {
    login: Login,
    has_certificate: bool,
    decision: OnceCell<LoginUse>,
}

#[derive(Clone)]
enum LoginUse {
    Send,
    /// The status replaces the node's own if the node then asks for credentials.
    Withhold(Option<Status>),
}

impl AdminChannel {
    pub(crate) fn new(channel: ObservedChannel, settings: &ClientSettings, login: Option<Login>) -> AdminChannel {
        let token = settings.authorization.as_ref().and_then(|token| sensitive(token.to_str().ok()?).ok());
        let login = login.filter(|login| settings.admin_connector.is_tls() && !matches!(login, Login::MskIam(_)));
        let has_certificate = settings.has_certificate;
        let credentials = match (token, login) {
            (Some(token), _) => Credentials::Token(token),
            (None, Some(login)) => {
                Credentials::Login(OfferedLogin { login, has_certificate, decision: OnceCell::new() })
            }
            (None, None) => Credentials::None,
        };
        AdminChannel { channel, credentials: Arc::new(credentials) }
    }

    /// Returns the same connection with this token in place of its credentials. The connection must have TLS.
    pub(crate) fn with_token(&self, token: &str) -> Result<AdminChannel, Status> {
        let credentials = Credentials::Token(sensitive(&format!("Bearer {token}"))?);
        Ok(AdminChannel { channel: self.channel.clone(), credentials: Arc::new(credentials) })
    }
}

impl Service<Request<Body>> for AdminChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<Response<Body>, Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // The call must use the handle that is ready.
        let spare = self.channel.clone();
        let (mut channel, credentials) = (std::mem::replace(&mut self.channel, spare), self.credentials.clone());
        Box::pin(async move {
            match &*credentials {
                Credentials::Login(login) if !OPEN_PATHS.contains(&request.uri().path()) => {
                    return login.call(channel, request).await;
                }
                Credentials::Token(token) => _ = request.headers_mut().insert(header::AUTHORIZATION, token.clone()),
                Credentials::Login(_) | Credentials::None => {}
            }
            channel.call(request).await
        })
    }
}

impl OfferedLogin {
    async fn call(&self, mut channel: ObservedChannel, mut request: Request<Body>) -> Result<Response<Body>, Error> {
        // A node that cannot tell yet is asked again for the next call.
        let decided = self.decision.get_or_try_init(|| self.decide(channel.clone())).await.cloned();
        let (mut response, mark) = match decided.unwrap_or_else(|status| LoginUse::Withhold(Some(status))) {
            LoginUse::Withhold(reason) => {
                let response = channel.call(request).await?;
                let code = Status::from_header_map(response.headers()).map(|status| status.code());
                match reason.filter(|_| code == Some(Code::Unauthenticated)) {
                    Some(reason) => (reason.into_http(), "unsent"),
                    None => return Ok(response),
                }
            }
            LoginUse::Send => match self.header().await {
                Ok(value) => {
                    request.headers_mut().insert(header::AUTHORIZATION, value);
                    let mark = if matches!(self.login, Login::Saved(_)) { "saved" } else { "settings" };
                    (channel.call(request).await?, mark)
                }
                Err(status) => (status.into_http(), "unsent"),
            },
        };
        response.headers_mut().insert(LOGIN_MARK, HeaderValue::from_static(mark));
        Ok(response)
    }

    async fn decide(&self, channel: ObservedChannel) -> Result<LoginUse, Status> {
        let mut client = LoginsClient::new(channel);
        let withhold = |reason: String| Ok(LoginUse::Withhold(Some(Status::unauthenticated(reason))));
        let ways = match client.describe(DescribeLoginsRequest {}).await {
            Ok(ways) => ways.into_inner(),
            // An older node asks for the role admin before it finds that it lacks the method.
            Err(status) if is_refusal(&status) || status.code() == Code::Unimplemented => Default::default(),
            Err(status) => return Err(status),
        };
        match &self.login {
            Login::Saved(_) if !ways.takes_logins => {
                let problem = if ways.problem.is_empty() { "its release is too old" } else { &ways.problem };
                return withhold(format!("this node takes no logins: {problem}"));
            }
            _ if !ways.takes_logins => return Ok(LoginUse::Withhold(None)),
            Login::Saved(saved) if ways.issuer.as_deref().is_some_and(|issuer| issuer != &*saved.issuer) => {
                return withhold("the cluster has another issuer than the saved login; run `highwater login`".into());
            }
            Login::Plain { user, .. } | Login::Scram { user, .. } if user.contains(':') => {
                return withhold("a user with a colon in its name cannot log in on the admin port".into());
            }
            _ if !self.has_certificate => return Ok(LoginUse::Send),
            _ => {}
        }
        match client.describe_caller(DescribeCallerRequest {}).await.map(tonic::Response::into_inner) {
            Ok(caller) if caller.role.is_some() && caller.credential != "none" => Ok(LoginUse::Withhold(None)),
            Err(status) if !is_refusal(&status) => Err(status),
            _ => Ok(LoginUse::Send),
        }
    }

    async fn header(&self) -> Result<HeaderValue, Status> {
        match &self.login {
            Login::Plain { user, password } | Login::Scram { user, password, .. } => {
                sensitive(&format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            }
            login => sensitive(&format!("Bearer {}", bearer_token(login).await?)),
        }
    }
}

/// Returns a fresh token of the issuer.
pub(crate) async fn bearer_token(login: &Login) -> Result<String, Status> {
    match login {
        Login::Bearer { token } => Ok(token.trim().into()),
        Login::Endpoint(tokens) => {
            tokens.token().await.map_err(|reason| Status::unavailable(format!("cannot get an OAuth token: {reason}")))
        }
        Login::Saved(saved) => saved.token().await.map_err(|error| match error {
            RenewalError::Ended(_) => Status::unauthenticated(error.to_string()),
            RenewalError::Delayed(_) => Status::unavailable(error.to_string()),
        }),
        _ => Err(Status::failed_precondition("the login of the client settings has no token of the issuer")),
    }
}

/// Returns the line that tells what to do about a refused call, or nothing.
pub(crate) fn advice(status: &Status) -> &'static str {
    match (status.code(), status.metadata().get(LOGIN_MARK).and_then(|mark| mark.to_str().ok())) {
        _ if !is_refusal(status) => "",
        (_, None) => {
            "\nSet `token` in the file of --client-config; `highwater security token NAME --role ROLE` makes one. If the \
             cluster has sign-on, run `highwater login`."
        }
        (_, Some("unsent")) => "",
        (Code::PermissionDenied, _) => "\n`highwater whoami` shows your role, groups and ACLs.",
        (_, Some("saved")) => "\nRun `highwater login`.",
        _ => "\nCheck the login in the file of --client-config, or set an admin `token` there.",
    }
}

pub(crate) fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
}

fn sensitive(text: &str) -> Result<HeaderValue, Status> {
    let value = HeaderValue::from_str(text);
    let mut value = value.map_err(|_| Status::invalid_argument("the token has characters that no token has"))?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::staleness::Staleness;
    use highwater_platform::tls::grpc;
    use std::time::Duration;
    use tonic::service::InterceptorLayer;
    use tonic::transport::server::TcpIncoming;
    use tonic::transport::{Endpoint, Server};

    #[tokio::test]
    async fn an_older_node_gets_no_password_and_its_response_stays() {
        for code in [Code::Unimplemented, Code::Unauthenticated, Code::PermissionDenied] {
            let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
            let endpoint = Endpoint::from_shared(format!("http://{}", incoming.local_addr().unwrap())).unwrap();
            let refuse = move |request: tonic::Request<()>| {
                let has_header = request.metadata().contains_key("authorization");
                Err(Status::new(code, if has_header { "a password" } else { "no credentials" }))
            };
            let mut server = Server::builder().layer(InterceptorLayer::new(refuse));
            tokio::spawn(server.add_service(tonic_health::server::health_reporter().1).serve_with_incoming(incoming));

            let channel = grpc::connect(endpoint, &Default::default(), Duration::from_secs(30)).await.unwrap();
            let login = Login::Plain { user: "a".into(), password: "b".into() };
            let offered = OfferedLogin { login, has_certificate: false, decision: OnceCell::new() };
            let (channel, credentials) =
                (Staleness::default().observe(channel, ""), Arc::new(Credentials::Login(offered)));
            let mut client = LoginsClient::new(AdminChannel { channel, credentials });
            let status = client.describe_caller(DescribeCallerRequest {}).await.unwrap_err();
            assert_eq!((status.code(), status.message()), (code, "no credentials"));
        }
    }
}
