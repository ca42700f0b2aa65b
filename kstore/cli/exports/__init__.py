"""`kstore cluster export` and `kstore cluster import`, which bring an application back on a new cluster.

An import first reads the export, the store and the cluster. `plan` decides from these facts alone, and `execution`
makes the changes.

In dependency order: typed_json, model, directory, session, settings, reading, writing, history, replacing, exporting,
archives, batches, target, plan, replay, checks, report, execution, importing.
"""
