"""The options that say where the S3 bucket of tiered storage is."""

import argparse


def add_store_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("S3", "Credentials come from the environment, or from the machine's role.")
    group.add_argument("--endpoint", metavar="URL", help="a server other than Amazon's (default: $AWS_ENDPOINT_URL)")
    group.add_argument("--region", metavar="NAME", help="the bucket's region (default: $AWS_REGION, then us-east-1)")
