// Package reclaim answers: how is a large file deleted without stalling the disk?
//
// A file system frees all blocks of a deleted file at once, and syncs of other files wait
// meanwhile. FS removes the name at once but keeps the file open. It then shrinks the file in
// small steps, with pauses for those syncs. It does not decide what is deleted.
//
// Invariants:
//   - A file shrinks only after its removal is durable, so a crash never leaves a shortened
//     file under its name. The system frees the rest when the process ends.
//   - A file never shrinks while it has another hard link, or while any process has it open.
//   - Shrinking never changes bytes that sendfile has queued on a socket; see stepBytes.
//   - No space is held back while the disk is short of it.
//
// Where the system can't guarantee this, a removal is an ordinary one.
package reclaim
