// Package differential runs random programs on RabbitMQ and on Millrace, and compares the answers.
// It starts no broker: TestDifferential in the folder above does, and `make long STEP=differential`
// runs that.
//
// Read Step, Generate, Compare and the table in intended.go, in this order.
//
// A program depends on its seed alone, and its answers don't depend on timing:
//
//   - Each program has its own virtual host, and each step its own connection. So a step never
//     meets a cached permission, or a channel that an earlier step has closed.
//   - A publisher waits for each confirm, so both brokers form the same chunks.
//   - A consumer never waits for silence. A last message is published for it, and it reads up to that.
//   - No limit is low enough to delete a message, and no two policies have the same priority.
//
// The programs therefore say nothing about clusters, about what retention deletes, or about a change
// that reaches an open connection. Two refusals agree if their codes do, whatever their texts.
package differential
