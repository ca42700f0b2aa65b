"""Kafka's Java classes for OAUTHBEARER that a configuration may name. The package `secured` is that of Kafka 3."""

PACKAGE = "org.apache.kafka.common.security.oauthbearer"

SIGNED_HANDLER = f"{PACKAGE}.OAuthBearerValidatorCallbackHandler"
UNSIGNED_HANDLER = f"{PACKAGE}.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
SERVER_HANDLERS = (SIGNED_HANDLER, f"{PACKAGE}.secured.OAuthBearerValidatorCallbackHandler", UNSIGNED_HANDLER)
VALIDATORS = (f"{PACKAGE}.DefaultJwtValidator", f"{PACKAGE}.BrokerJwtValidator")
# With these, Kafka's broker gets a token of its own, even if it never uses one.
LOGIN_HANDLERS = (
    f"{PACKAGE}.OAuthBearerLoginCallbackHandler",
    f"{PACKAGE}.secured.OAuthBearerLoginCallbackHandler",
    f"{PACKAGE}.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
)
