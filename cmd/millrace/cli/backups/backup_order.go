package backups

import "github.com/millrace/millrace/backup"

// copyTurns returns the indexes of the streams in the turns in which a backup copies them. Each stream ends where it
// stands when its copy begins, so it is newer than all streams of earlier turns.
//
//  1. Compact topics. Connect's sources and Kafka Streams note there what they have written to other topics. Like a
//     stored offset, such a note must not be newer than those records, or the restored program never writes them.
//     A registry's topic would be better off last, but looks the same. The manual has it exported again.
//  2. Purged streams. That leaves their clients little time to delete records, and little to repeat if they do.
//  3. All others.
func copyTurns(streams []backup.Stream) (turns [3][]int) {
	for i := range streams {
		switch {
		case streams[i].Compact:
			turns[0] = append(turns[0], i)
		case streams[i].Purged:
			turns[1] = append(turns[1], i)
		default:
			turns[2] = append(turns[2], i)
		}
	}
	return turns
}
