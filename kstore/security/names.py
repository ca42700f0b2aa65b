"""Principals and user names that are valid, but that no client has. Each function returns the reason, or None."""

import re

# The keywords in a subject as Java writes it (X500Principal.getName).
KEYWORDS = ("CN", "OU", "O", "L", "ST", "C", "STREET", "DC", "UID")
QUOTES = "\"'\u201c\u201d"


def principal_mistake(principal: str, *, may_be_mapped: bool) -> str | None:
    """With `may_be_mapped`, rules may change the spelling of a certificate's subject."""
    kind, _, name = principal.partition(":")
    if kind != "User":
        return "every principal begins with User:"
    if re.search(r"(?i)[,\s]user:", name) or ("," in name and "=" not in name):
        return "this is read as a single name; only semicolons separate super users, and an ACL has one principal"
    if mistake := _name_mistake(name):
        return mistake
    return _subject_mistake(name) if re.match(r"/?\w+ ?=.", name) and not may_be_mapped else None


def scram_name_mistake(name: str) -> str | None:
    return _name_mistake(name) or (None if name.isascii() else "SCRAM supports only ASCII names")


def _name_mistake(name: str) -> str | None:
    if not name:
        return "the name is empty"
    if name != name.strip() or name[0] in QUOTES or not name.isprintable():
        return "spaces, quotes and invisible characters count as part of the name"
    if name.lower().startswith("user:"):
        return "the name itself begins with User:"
    return None


def _subject_mistake(name: str) -> str | None:
    """`name` looks like the subject of a certificate, or is a user name with an equals sign."""
    keywords = [each.partition("=")[0] for each in re.split(r"(?<!\\)[,+]", name)]
    if not any(each.strip(" /").upper() in KEYWORDS for each in keywords):
        return None
    if all(each in KEYWORDS or re.fullmatch(r"[0-9.]+", each) for each in keywords):
        return None
    return (
        "a subject is written like CN=alice,OU=apps, without spaces between its parts, and with numbers for keywords"
        f" other than {', '.join(KEYWORDS)}"
    )
