"""Gives the tests' user a credential for each SCRAM mechanism."""

import os
import time

from kafka.admin import KafkaAdminClient, UserScramCredentialUpsertion

user, password = os.environ["LOGIN_USER"], os.environ["LOGIN_PASSWORD"]
mechanisms = ("SCRAM-SHA-256", "SCRAM-SHA-512")
with KafkaAdminClient(bootstrap_servers=os.environ["PLAINTEXT_LISTENER"]) as admin:
    # One request may not name a user twice.
    for mechanism in mechanisms:
        errors = admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, mechanism, password)])
        assert errors == {user: None}, errors
    # Kafka answers before its broker has the credentials.
    while len(admin.describe_user_scram_credentials([user])[user]["credential_infos"]) < len(mechanisms):
        time.sleep(0.1)
