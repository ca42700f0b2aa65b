"""The benchmark of tiered storage: `figures` runs the `loads`, partly through the relay `front`."""
