"""`kstore completion`: prints the completion script for a shell."""

import argparse
import sys

from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import CommandError
from kstore.common.extras import how_to_install

EXAMPLES = """
eval "$(kstore completion bash)"                               in ~/.bashrc
eval "$(kstore completion zsh)"                                in ~/.zshrc, after compinit
kstore completion fish > ~/.config/fish/completions/kstore.fish
"""


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "completion",
        run,
        summary="print the tab completion script for a shell",
        examples=EXAMPLES,
        needs_output=True,
    )
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))


def run(options: argparse.Namespace) -> int:
    try:
        import argcomplete
    except ImportError:
        cure = how_to_install("cli", "argcomplete")
        raise CommandError(f"completion needs argcomplete: {cure}") from None
    sys.stdout.write(argcomplete.shellcode(["kstore"], shell=options.shell))
    return 0
