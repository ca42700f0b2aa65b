"""Each file with a fixed name is in the table."""

import re
from pathlib import Path

import kstore
from kstore.log import file_table
from kstore.log.file_table import Location, names_in


def test_only_the_table_spells_the_names_of_own_files():
    sources = [each for each in Path(kstore.__file__).parent.rglob("*.py*") if each.suffix in (".py", ".pyx")]
    # The layer below the table gives any new file a temporary name that starts with .kstore_new.
    found = [each.name for each in sources if re.search(r'"\.kstore_(?!new\.)', each.read_text())]
    assert found == ["file_table.py"]


def test_each_name_has_a_row():
    names = {value for key, value in vars(file_table).items() if key.isupper() and isinstance(value, str)}
    assert names <= {name for place in Location for name in names_in(place)}
