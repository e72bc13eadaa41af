package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// errNoKey has the text by which raft knows a missing key.
var errNoKey = errors.New("not found")

var (
	logsBucket  = []byte("logs") // a raft.Log in MessagePack, by its index as u64, big-endian
	votesBucket = []byte("conf")
)

// boltStore keeps raft's log and votes in the format of hashicorp/raft-boltdb. That module's newest
// version does not compile with the newest raft, so it would break go get -u in users' modules.
type boltStore struct{ *bbolt.DB }

func openBolt(path string) (*boltStore, error) {
	// The free list is rebuilt at open, which spares a page in each sync.
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: openTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType})
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, logs := tx.CreateBucketIfNotExists(logsBucket)
		_, votes := tx.CreateBucketIfNotExists(votesBucket)
		return errors.Join(logs, votes)
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &boltStore{db}, nil
}

func bytesOf(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func (s *boltStore) FirstIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).First) }
func (s *boltStore) LastIndex() (uint64, error)  { return s.indexAt((*bbolt.Cursor).Last) }

// indexAt returns 0 for an empty log.
func (s *boltStore) indexAt(move func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		if key, _ := move(tx.Bucket(logsBucket).Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

func (s *boltStore) GetLog(index uint64, into *raft.Log) error {
	return s.View(func(tx *bbolt.Tx) error {
		value := tx.Bucket(logsBucket).Get(bytesOf(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		return codec.NewDecoder(bytes.NewReader(value), new(codec.MsgpackHandle)).Decode(into)
	})
}

func (s *boltStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

func (s *boltStore) StoreLogs(entries []*raft.Log) error {
	var format codec.MsgpackHandle
	format.TimeNotBuiltin = true // as in the files of earlier releases
	return s.Update(func(tx *bbolt.Tx) error {
		for _, entry := range entries {
			var value bytes.Buffer
			if err := codec.NewEncoder(&value, &format).Encode(entry); err != nil {
				return err
			}
			if err := tx.Bucket(logsBucket).Put(bytesOf(entry.Index), value.Bytes()); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *boltStore) DeleteRange(low, high uint64) error {
	return s.Update(func(tx *bbolt.Tx) error {
		c := tx.Bucket(logsBucket).Cursor()
		for key, _ := c.Seek(bytesOf(low)); key != nil && binary.BigEndian.Uint64(key) <= high; key, _ = c.Next() {
			if err := c.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *boltStore) Set(key, value []byte) error {
	return s.Update(func(tx *bbolt.Tx) error { return tx.Bucket(votesBucket).Put(key, value) })
}

func (s *boltStore) Get(key []byte) (value []byte, err error) {
	err = s.View(func(tx *bbolt.Tx) error {
		if value = bytes.Clone(tx.Bucket(votesBucket).Get(key)); value == nil {
			return errNoKey
		}
		return nil
	})
	return value, err
}

func (s *boltStore) SetUint64(key []byte, n uint64) error { return s.Set(key, bytesOf(n)) }

func (s *boltStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s has %d bytes, and is no number", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
