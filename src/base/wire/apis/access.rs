//! The APIs for logins, ACLs and credentials.

use super::declare::apis;
use crate::layout::{Kind, layout};
use kafka_protocol::messages::*;

const ACL: Kind = layout!({
    resource_type: i8, resource_name: string, pattern_type: i8, principal: string, host: string, operation: i8,
    permission_type: i8,
});

apis! {
    SASL_HANDSHAKE = 17, versions 0-1, for Clients;
    SaslHandshakeRequest { mechanism: string }
    SaslHandshakeResponse { error_code: i16, mechanisms: [string] }
    errors error_code;

    DESCRIBE_ACLS = 29, versions 1-3, flexible 2+, for Clients;
    DescribeAclsRequest {
        resource_type: i8, resource_name: string, pattern_type: i8, principal: string, host: string, operation: i8,
        permission_type: i8,
    }
    DescribeAclsResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        resources: [{
            resource_type: i8, resource_name: string, pattern_type: i8,
            acls: [{ principal: string, host: string, operation: i8, permission_type: i8 }],
        }],
    }
    errors error_code;

    CREATE_ACLS = 30, versions 1-3, flexible 2+, for Clients;
    CreateAclsRequest { creations: [ACL] }
    CreateAclsResponse { throttle_time_ms: i32, results: [{ error_code: i16, error_message: string }] }
    errors results.error_code;

    DELETE_ACLS = 31, versions 1-3, flexible 2+, for Clients;
    DeleteAclsRequest { filters: [ACL] }
    DeleteAclsResponse {
        throttle_time_ms: i32,
        filter_results: [{
            error_code: i16, error_message: string,
            matching_acls: [{
                error_code: i16, error_message: string, resource_type: i8, resource_name: string, pattern_type: i8,
                principal: string, host: string, operation: i8, permission_type: i8,
            }],
        }],
    }
    errors filter_results.error_code, filter_results.matching_acls.error_code;

    SASL_AUTHENTICATE = 36, versions 0-2, flexible 2+, for Clients;
    SaslAuthenticateRequest { auth_bytes: bytes }
    SaslAuthenticateResponse { error_code: i16, error_message: string, auth_bytes: bytes, session_lifetime_ms(1+): i64 }
    errors error_code;

    CREATE_DELEGATION_TOKEN = 38, versions 1-3, flexible 2+, for Clients;
    CreateDelegationTokenRequest {
        owner_type(3+): string, owner_name(3+): string,
        renewers: [{ principal_type: string, principal_name: string }],
        max_lifetime_ms: i64,
    }
    CreateDelegationTokenResponse {
        error_code: i16, principal_type: string, principal_name: string, requester_type(3+): string,
        requester_name(3+): string, issue_timestamp_ms: i64, expiry_timestamp_ms: i64, max_timestamp_ms: i64,
        token_id: string, hmac: bytes, throttle_time_ms: i32,
    }
    errors error_code;

    RENEW_DELEGATION_TOKEN = 39, versions 1-2, flexible 2+, for Clients;
    RenewDelegationTokenRequest { hmac: bytes, renew_period_ms: i64 }
    RenewDelegationTokenResponse { error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32 }
    errors error_code;

    EXPIRE_DELEGATION_TOKEN = 40, versions 1-2, flexible 2+, for Clients;
    ExpireDelegationTokenRequest { hmac: bytes, expiry_time_period_ms: i64 }
    ExpireDelegationTokenResponse { error_code: i16, expiry_timestamp_ms: i64, throttle_time_ms: i32 }
    errors error_code;

    DESCRIBE_DELEGATION_TOKEN = 41, versions 1-3, flexible 2+, for Clients;
    DescribeDelegationTokenRequest { owners: [{ principal_type: string, principal_name: string }] }
    DescribeDelegationTokenResponse {
        error_code: i16,
        tokens: [{
            principal_type: string, principal_name: string, requester_type(3+): string, requester_name(3+): string,
            issue_timestamp_ms: i64, expiry_timestamp_ms: i64, max_timestamp_ms: i64, token_id: string, hmac: bytes,
            renewers: [{ principal_type: string, principal_name: string }],
        }],
        throttle_time_ms: i32,
    }
    errors error_code;

    DESCRIBE_USER_SCRAM_CREDENTIALS = 50, versions 0-0, flexible 0+, for Clients;
    DescribeUserScramCredentialsRequest { users: [{ name: string }] }
    DescribeUserScramCredentialsResponse {
        throttle_time_ms: i32, error_code: i16, error_message: string,
        results: [{
            user: string, error_code: i16, error_message: string,
            credential_infos: [{ mechanism: i8, iterations: i32 }],
        }],
    }
    errors error_code, results.error_code;

    ALTER_USER_SCRAM_CREDENTIALS = 51, versions 0-0, flexible 0+, for Clients;
    AlterUserScramCredentialsRequest {
        deletions: [{ name: string, mechanism: i8 }],
        upsertions: [{ name: string, mechanism: i8, iterations: i32, salt: bytes, salted_password: bytes }],
    }
    AlterUserScramCredentialsResponse {
        throttle_time_ms: i32,
        results: [{ user: string, error_code: i16, error_message: string }],
    }
    errors results.error_code;
}
