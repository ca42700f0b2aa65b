"""The benchmark of tiered storage: `figures` runs the `loads` and those of `cloud`, through `front` or `relay`."""
