package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// RecentFile starts with recentMagic, which never changes. Records follow from recordsStart.
// Each holds the entries of one write, and starts at a multiple of recordAlign.
//
//	CRC-32 of all that follows u32 | generation u64 | position u32 | length u32 | JSON list of entries
//
// All numbers are big-endian. A position starts with a zero byte, which JSON never holds. So an
// entry's data can't pose as a record.
const (
	recentMagic  = "MRREC1\r\n"
	recordsStart = recordAlign
	recordHead   = 20
	recordAlign  = 512
)

// encodeRecord returns a record with its padding.
func encodeRecord(generation uint64, at int, entries []*raft.Log) ([]byte, error) {
	body, err := json.Marshal(entries)
	if err != nil {
		return nil, err
	}
	b := make([]byte, aligned(recordHead+len(body)))
	binary.BigEndian.PutUint64(b[4:], generation)
	binary.BigEndian.PutUint32(b[12:], uint32(at))
	binary.BigEndian.PutUint32(b[16:], uint32(len(body)))
	copy(b[recordHead:], body)
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:recordHead+len(body)]))
	return b, nil
}

func aligned(length int) int { return (length + recordAlign - 1) / recordAlign * recordAlign }

// recordAt returns the record at a position of the file. ok is false unless a whole one starts there.
func recordAt(file []byte, at int) (generation uint64, body []byte, ok bool) {
	b := file[at:]
	if len(b) < recordHead || binary.BigEndian.Uint32(b[12:]) != uint32(at) {
		return 0, nil, false
	}
	end := recordHead + int64(binary.BigEndian.Uint32(b[16:]))
	if end > int64(len(b)) || crc32.ChecksumIEEE(b[4:end]) != binary.BigEndian.Uint32(b) {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(b[4:]), b[recordHead:end], true
}

// decodeRecords returns the entries of a generation (one use of the file, until it is emptied), and
// where its records end. A record is synced before the next one is written, so a crash can tear only
// the last. A record after an invalid one is damage.
func decodeRecords(file []byte, generation uint64) (entries []raft.Log, end int, err error) {
	end = recordsStart
	for at := end; at < len(file); at += recordAlign {
		found, body, ok := recordAt(file, at)
		switch {
		case !ok || found < generation:
			continue
		case found > generation:
			return nil, 0, fmt.Errorf("%s is older than this file: %w", File, errStoreDamaged)
		case at != end:
			return nil, 0, fmt.Errorf("no record at byte %d: %w", end, errStoreDamaged)
		}
		var list []raft.Log
		if err := json.Unmarshal(body, &list); err != nil {
			return nil, 0, fmt.Errorf("byte %d: %w: %w", at, err, errStoreDamaged)
		}
		for _, entry := range list {
			if !continues(entries, entry.Index) {
				return nil, 0, fmt.Errorf("entry %d is out of order: %w", entry.Index, errStoreDamaged)
			}
			entries = append(entries, entry)
		}
		end = at + aligned(recordHead+len(body))
	}
	return entries, end, nil
}

// continues tells whether an entry with this index may follow the others.
func continues(entries []raft.Log, index uint64) bool {
	return len(entries) == 0 || entries[len(entries)-1].Index+1 == index
}
