// Package packed makes and opens packed entries, which keep the record batches of Kafka's producers in
// a log as they were sent.
//
// Judge decides whether a batch is packed as it came, and a Repacker makes entries of most others. Plain
// turns a chunk with such entries into one of simple entries, and Check verifies those that come from a
// file. Unpack decompresses a batch's records, and Compress compresses them. For compaction by key, Keys reads the
// keys of any chunk, and a Thinner removes messages.
// Package chunk has the entry's head, and package wire/kafka has the batch and the messages.
//
// Invariant: Plain gives exactly the entries that the Kafka port stores for a batch that it does not pack.
// So a consumer can't tell which form was stored. testdata/plain.hex freezes that conversion.
package packed
