package controller

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/votes"
)

// bbolt has no checksums for values, so this file adds them. Otherwise a flipped bit in an entry would be applied or
// replicated.

// checkLog verifies every entry. This is cheap, because snapshots keep the log short.
func (s *store) checkLog() error {
	first, last := s.firstIndex.Load(), s.lastIndex.Load()
	term := uint64(0)
	for i := first; i <= last && last > 0; i++ {
		var l raft.Log
		if err := s.bolt.GetLog(i, &l); err != nil {
			return fmt.Errorf("%w: entry %d: %w", votes.ErrDamaged, i, err)
		}
		if err := checkEntry(i, &l); err != nil {
			return err
		}
		if l.Term < term {
			return fmt.Errorf("%w: entry %d of term %d after term %d", votes.ErrDamaged, i, l.Term, term)
		}
		term = l.Term
		s.recent.put(&l)
	}
	if s.term < term {
		return fmt.Errorf("%w: the term is %d, the log's is %d", votes.ErrDamaged, s.term, term)
	}
	return nil
}

// entrySum returns the CRC-32C of an entry's index, term, type and data. It is stored in Extensions, which is otherwise
// unused.
func entrySum(l *raft.Log) []byte {
	b := binary.BigEndian.AppendUint64(nil, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	return binary.BigEndian.AppendUint32(nil, crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, l.Data))
}

func checkEntry(index uint64, l *raft.Log) error {
	if l.Index != index || !bytes.Equal(l.Extensions, entrySum(l)) {
		return fmt.Errorf("%w: entry %d has a bad checksum", votes.ErrDamaged, index)
	}
	return nil
}

// seal returns v followed by the CRC-32C of key and v.
func seal(key string, v []byte) []byte {
	return binary.BigEndian.AppendUint32(v, crc32.Update(crc32.Checksum([]byte(key), castagnoli), castagnoli, v))
}

func unseal(key string, v []byte) ([]byte, error) {
	n := len(v) - 4
	if n < 0 || crc32.Update(crc32.Checksum([]byte(key), castagnoli), castagnoli, v[:n]) != binary.BigEndian.Uint32(v[n:]) {
		return nil, fmt.Errorf("%w: %s has a bad checksum", votes.ErrDamaged, key)
	}
	return v[:n], nil
}
