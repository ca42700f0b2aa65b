"""The options that say where the S3 bucket of tiered storage is."""

import argparse

from kstore.cli.terminal.errors import UsageError


def add_store_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("S3", "Credentials come from the environment, or from the machine's role.")
    group.add_argument("--endpoint", metavar="URL", help="a server other than Amazon's (default: $AWS_ENDPOINT_URL)")
    group.add_argument("--region", metavar="NAME", help="the bucket's region (default: $AWS_REGION, then us-east-1)")


def refuse_unused_store_options(options: argparse.Namespace, address: str) -> None:
    if (options.endpoint or options.region) and not address.startswith("s3://"):
        raise UsageError("--endpoint and --region apply only to an address that begins with s3://")
