.versions: &v1 {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
.widgets: &widgets
- create CustomResourceDefinition/widgets.$ns.example.com:
    spec: {group: $ns.example.com, scope: Namespaced, names: {plural: widgets, kind: Widget}, versions: [*v1]}
- create Widget.$ns.example.com/old
- set old: $(Widget.$ns.example.com/old metadata.resourceVersion)
.migrate: &migrate {spec.resource: {group: $ns.example.com, resource: widgets}}
.succeeded: &succeeded
  conditions.Running: {status: "False", reason: MigrationCompleted, message: Migration completed}
  conditions.Succeeded: {status: "True", reason: StorageVersionMigrationSucceeded, message: Migration completed}
  status.resourceVersion: "*"
.new-version: &new-version
- patch CustomResourceDefinition/widgets.$ns.example.com:
    spec.versions: [{<<: *v1, storage: false}, {<<: *v1, name: v2}]

a-new-storage-version:
  since: 37
  steps:
  - *widgets
  - *new-version
  - expect CustomResourceDefinition/widgets.$ns.example.com: {status.storedVersions: [v1, v2]}
  - create StorageVersionMigration/$ns: *migrate
  - {expect StorageVersionMigration/$ns: *succeeded, within: 120}
  - expect Widget.$ns.example.com/old: {metadata.resourceVersion: "!$old", metadata.generation: 1}
  - expect CustomResourceDefinition/widgets.$ns.example.com:
      status.storedVersions: [v2]
      conditions.StorageMigrating:
        status: "False"
        reason: MigrationSucceeded
        message: The migration has succeeded and the stored versions have been updated
        observedGeneration: 2

current-objects-are-not-written:
  since: 37
  steps:
  - *widgets
  - create StorageVersionMigration/$ns-a: *migrate
  - create StorageVersionMigration/$ns-b: *migrate
  - {expect StorageVersionMigration: {<<: *succeeded, count: 2}, within: 240}  # the real controller waits for a bookmark each time
  - keep Widget.$ns.example.com/old: {metadata.resourceVersion: $old}

a-refused-patch-fails-the-migration:
  since: 37
  differs: The real controller shortens the stored versions after a failure too.
  steps:
  - *widgets
  - *new-version
  - deny widgets: UPDATE
  - create StorageVersionMigration/$ns: *migrate
  - expect StorageVersionMigration/$ns:
      conditions.Running.status: "False"
      conditions.Failed:
        status: "True"
        reason: StorageVersionMigrationFailed
        message: "1/1 not yet migrated. migration encountered unhandled error: *closed for today"
    within: 120
  - expect CustomResourceDefinition/widgets.$ns.example.com:
      conditions.StorageMigrating: {status: "False", reason: MigrationFailed, message: The migration has failed}
  - {expect CustomResourceDefinition/widgets.$ns.example.com: {status.storedVersions: [v1, v2]}, side: ours}
  - {expect CustomResourceDefinition/widgets.$ns.example.com: {status.storedVersions: [v2]}, side: real}

a-resource-that-cannot-be-patched:
  since: 37
  steps:
  - create StorageVersionMigration/$ns: {spec.resource.resource: componentstatuses}
  - expect StorageVersionMigration/$ns:
      conditions.Failed.message: 'resource "/v1, Resource=componentstatuses" does not support discovery operations: [update patch list]'
