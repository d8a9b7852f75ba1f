"""The console's TypeScript declarations match the OpenAPI document. FAIRLEAD_SNAPSHOTS=write regenerates them."""

import json
import os
from pathlib import Path

DECLARATIONS = Path(__file__).parents[3] / "src/admin/console/web/api.d.ts"
HEADER = "// Generated from the OpenAPI document by tests/operations/management/test_type_declarations.py. Do not edit.\n"


def fields(schema):
    required = schema.get("required", schema.get("x-required-without-columns", []))
    for name, field in sorted(schema["properties"].items()):
        yield f"{name if name.isidentifier() else json.dumps(name)}{'' if name in required else '?'}: {type_of(field)};"


def type_of(schema):
    match schema:
        case {"$ref": reference}:
            return reference.rpartition("/")[2]
        case {"const": value}:
            return json.dumps(value)
        case {"enum": values}:
            return " | ".join(map(json.dumps, values))
        case {"type": [*kinds]}:
            return " | ".join(type_of({**schema, "type": kind}) for kind in kinds)
        case {"type": "object", "properties": properties} if properties:
            return f"{{ {' '.join(fields(schema))} }}"
        case {"oneOf": choices} | {"anyOf": choices}:
            return " | ".join(dict.fromkeys(map(type_of, choices)))
        case {"type": "object"}:
            return f"Record<string, {type_of(schema.get('additionalProperties'))}>"
        case {"type": "array"}:
            item = type_of(schema.get("items"))
            return f"({item})[]" if " | " in item else f"{item}[]"
        case {"type": kind}:
            return "number" if kind == "integer" else kind
    return "unknown"


def declaration(name, schema):
    if schema.get("properties"):
        return f"export interface {name} {{\n" + "".join(f"  {field}\n" for field in fields(schema)) + "}\n"
    return f"export type {name} = {type_of(schema)};\n"


def test_the_declarations_are_current(api):
    schemas = api.get("openapi.json")["components"]["schemas"]
    expected = "\n".join([HEADER, *(declaration(name, schemas[name]) for name in sorted(schemas))])
    if os.environ.get("FAIRLEAD_SNAPSHOTS") == "write":
        DECLARATIONS.write_text(expected)
    assert DECLARATIONS.read_text() == expected, "the API has changed: run this test with FAIRLEAD_SNAPSHOTS=write"
