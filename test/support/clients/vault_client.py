"""Prints the secrets that the Python client of Vault lists through Sluice. Argument: the port."""

import json
import sys

import hvac

vault = hvac.Client(f"http://127.0.0.1:{sys.argv[1]}", token="t")
print(json.dumps(vault.secrets.kv.v1.list_secrets("app")["data"]["keys"]))
