"""Turns the bytes of keys and values into text and searches them, for the console, `consume` and `log export`.

A key or value that cannot be decoded keeps its bytes and gets a reason. The modules from `avro_types` to `registry`
need the extra `schemas`.

In dependency order: internal_topics, framing, avro_types, avro, protoc, protobuf, registry, decoder, json_lines,
json_records, texts, filters, options, export_formats.
"""
