// Package backups has the commands that save streams to files and get them back.
//
// stream_export.go and stream_import.go copy one stream. backup.go and restore.go do so for a cluster,
// and add its definitions. rabbit.go lets an import read the folder of a RabbitMQ stream, and
// restore_bucket.go lets a restore read a bucket. Package plan makes the decisions, package archive has
// the file format, and package backup the node's side.
//
// Invariants:
//   - A file or folder gets its final name only when it is complete and synced.
//   - An import or restore checks all files, names and sizes before it changes the cluster.
//   - A stream opens to clients only after its content was read back and compared.
//   - A restore keeps one of its streams closed to clients until all else is done. So the cluster shows an
//     interrupted restore, and a repeat knows which backup to continue.
package backups
