import pytest

from kstore.testing import TopicRecord

FILES = {
    "a.jsonl": '{"id": "1", "city": "서울, \u2028;"}\n\n {"id": "2", "city": ""} ',
    "comma.csv": 'id, city\n1, "서울, \u2028;"\n2,\n\n',
    "excel.CSV": 'sep=;\nid;city;;\n1;"서울, \u2028;";;\n2;;;\n;;;\n',
    "pipes.csv": ' id | city \n 1 | "서울, \u2028;"\n2 | \n',
    "tabs.tsv": "\nid\tcity\n1\t서울, \u2028;\n2\t",
}


@pytest.mark.parametrize(("encoding", "newline"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-8", "\r")])
@pytest.mark.parametrize("name", FILES)
def test_files_are_read_as_people_save_them(kstore_broker, tmp_path, name, encoding, newline):
    (tmp_path / name).write_text(FILES[name], encoding, newline=newline)
    kstore_broker.fill_from("t", tmp_path / name, key="id")
    rows = [{"id": "1", "city": "서울, \u2028;"}, {"id": "2", "city": ""}]
    kstore_broker.assert_topic("t", [TopicRecord(row, key=row["id"]) for row in rows])


@pytest.mark.parametrize(
    ("content", "options", "rows"),
    [
        ('a,b\n"",""\n1, x \n', {}, [{"a": "", "b": ""}, {"a": "1", "b": " x "}]),
        ("a,b\n1," + "x" * 200_000, {}, [{"a": "1", "b": "x" * 200_000}]),
        ("1;x,y\n", {"columns": ["a", "b"], "delimiter": ";"}, [{"a": "1", "b": "x,y"}]),
        ("a,2024\nx,1\n", {"has_header": True}, [{"a": "x", "2024": "1"}]),
    ],
    ids=["empty cells and spaces", "long cell", "no header", "number in the header"],
)
def test_rows_are_those_of_kstore_produce(kstore_broker, tmp_path, content, options, rows):
    (tmp_path / "a.csv").write_text(content)
    kstore_broker.fill_from("t", tmp_path / "a.csv", **options)
    kstore_broker.assert_topic("t", rows)


@pytest.mark.parametrize("encoding", ["UTF8", "utf-16-le"])
def test_byte_order_mark_is_not_part_of_the_first_name(kstore_broker, tmp_path, encoding):
    (tmp_path / "a.csv").write_text("\ufeffid\nx\n", encoding)
    kstore_broker.fill_from("t", tmp_path / "a.csv", encoding=encoding)
    kstore_broker.assert_topic("t", [{"id": "x"}])


def test_other_encodings_can_be_named(kstore_broker, tmp_path):
    (tmp_path / "a.csv").write_text("city\n서울\n", "cp949")
    kstore_broker.fill_from("t", tmp_path / "a.csv", encoding="cp949")
    kstore_broker.assert_topic("t", [{"city": "서울"}])


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("a.jsonl", b'{"id": 1}\n{', "line 2 is not JSON"),
        ("a.jsonl", b'{"id": 1}\n[]', "line 2 has no field 'id'"),
        ("a.csv", b"id,b\n1,2\n3\n", "line 3 has 1 cells"),
        ("a.csv", b"id,b\n1,2,3\n", "line 2 has 3 cells"),
        ("a.csv", b'id\n"open\n', "line 2: unexpected end"),
        ("a.csv", b"id,id\n1,2\n", "line 1: the columns 1 and 2 are both named 'id'"),
        ("a.csv", b"1,x\n2,y\n", "line 1 should be the header, .* columns="),
        ("a.csv", "id,b\n1,2\n".encode("utf-8-sig") * 2, "line 3 repeats the header"),
        ("a.csv", "id\n1\n".encode("utf-16"), "the file is UTF-16; save it as UTF-8"),
        ("a.csv", b"id\n\xe9\n", "line 2 is not UTF-8"),
        ("a.xlsx", b"", "the name must end in"),
    ],
)
def test_bad_file_names_the_line_and_writes_nothing(kstore_broker, tmp_path, name, content, message):
    (tmp_path / name).write_bytes(content)
    with pytest.raises(ValueError, match=f"{name}: {message}"):
        kstore_broker.fill_from("t", tmp_path / name, key="id")
    assert kstore_broker.topics == {}
