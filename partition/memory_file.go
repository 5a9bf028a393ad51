package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// The blocks of a memoryLog that do not fit into memory are written to numbered files. Only the process that wrote a
// file reads it, so the format has no version, and positions and checksums stay in memory. A file is open only during a
// read or write, because there may be more queues than file descriptors. A block is a series of entries:
//
//	kind (1), index (8), batch header (61), length of the body (4), body

// fileBytes is the size at which a log begins a new file. A file is removed when all its blocks are deleted.
const fileBytes = 16 << 20

// filePlace locates a block in a file.
type filePlace struct {
	file        uint64
	pos, length int64
	crc         uint32
}

// loadedBlock is a block that was read from a file.
type loadedBlock struct {
	at      filePlace
	entries []memoryEntry
}

// spillOldest moves the oldest block that is in memory to a file.
func (l *memoryLog) spillOldest() error {
	b := l.blocks[l.inFiles]
	data, at, err := l.write(b.entries, b.size)
	if err != nil {
		return err
	}
	l.releaseEntries(&b)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.placeLocked(data, at)
	return nil
}

// appendToFile stores an entry directly in a file. No block may be in memory.
func (l *memoryLog) appendToFile(e memoryEntry, body []byte) error {
	e.body = &sharedBytes{data: body}
	b := l.blockFor(&e)
	data, at, err := l.write([]memoryEntry{e}, b.size)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count(&b)
	l.blocks = append(l.blocks, b)
	l.placeLocked(data, at)
	return nil
}

// placeLocked records that the oldest block in memory is now in a file. A small block is merged with the previous one.
func (l *memoryLog) placeLocked(data []byte, at filePlace) {
	b := &l.blocks[l.inFiles]
	l.pool.spilled.Add(at.length)
	if l.inFiles > 0 {
		if before := &l.blocks[l.inFiles-1]; before.at.file == at.file && before.absorb(b) {
			before.at.length += at.length
			before.at.crc = crc32.Update(before.at.crc, castagnoli, data)
			l.blocks = slices.Delete(l.blocks, l.inFiles, l.inFiles+1)
			return
		}
	}
	at.crc = crc32.Checksum(data, castagnoli)
	b.entries, b.at = nil, at
	l.inFiles++
}

// write writes entries after the last block that is in a file. It returns the bytes that it wrote, and their place.
func (l *memoryLog) write(entries []memoryEntry, size int64) (data []byte, at filePlace, err error) {
	data = make([]byte, 0, size)
	for i := range entries {
		e := &entries[i]
		data = binary.BigEndian.AppendUint64(append(data, byte(e.kind)), e.index)
		data = binary.BigEndian.AppendUint32(append(data, e.header[:]...), uint32(len(e.body.data)))
		data = append(data, e.body.data...)
	}
	if l.inFiles > 0 {
		last := l.blocks[l.inFiles-1].at
		at = filePlace{file: last.file, pos: last.pos + last.length}
	}
	if at.file == 0 || at.pos >= fileBytes {
		at = filePlace{file: l.pool.files.Add(1)}
	}
	at.length = int64(len(data))
	if err = l.pool.writeFile(at, data); err != nil && at.pos == 0 {
		l.pool.removeFile(at.file)
	}
	return data, at, err
}

func (m *MemoryPool) path(file uint64) string {
	return filepath.Join(m.o.Dir, strconv.FormatUint(file, 10))
}

func (m *MemoryPool) writeFile(at filePlace, data []byte) error {
	if at.pos == 0 {
		if err := m.o.FS.MkdirAll(m.o.Dir, 0o755); err != nil {
			return err
		}
	}
	f, err := m.o.FS.OpenFile(m.path(at.file), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, at.pos)
	return errors.Join(err, f.Close())
}

// removeFile removes a file. An error is only logged, because the next start of the broker removes the file.
func (m *MemoryPool) removeFile(file uint64) {
	if err := m.o.FS.Remove(m.path(file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.o.Logger.Warn("cannot remove a file of a temporary queue", "error", err)
	}
}

// entriesOf returns the entries of a block, which it reads from its file if necessary. It fails with
// segment.ErrNotFound if the file has been removed.
func (m *MemoryPool) entriesOf(b *memoryBlock) ([]memoryEntry, error) {
	if b.at.file == 0 {
		return b.entries, nil
	}
	slot := &m.loaded[(b.at.file*31+uint64(b.at.pos/blockBytes))%uint64(len(m.loaded))]
	if known := slot.Load(); known != nil && known.at == b.at {
		return known.entries, nil
	}
	data, err := m.readFile(b.at)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, segment.ErrNotFound
	}
	if err != nil {
		// The cause is not wrapped, because an I/O error would stop the partition, which has no other replica to take
		// over. Its other blocks may still be readable.
		return nil, fmt.Errorf("read %s: %s", m.path(b.at.file), err.Error())
	}
	var entries []memoryEntry
	for r := (binfields.Reader{Rest: data}); len(r.Rest) > 0 && !r.Bad; {
		e := memoryEntry{kind: entryKind(r.Byte()), index: uint64(r.Int64())}
		copy(e.header[:], r.Bytes(record.HeaderSize))
		e.body = &sharedBytes{data: r.Bytes(int(r.Uint32()))}
		entries = append(entries, e)
	}
	if b.size <= blockBytes {
		slot.Store(&loadedBlock{b.at, entries})
	}
	return entries, nil
}

func (m *MemoryPool) readFile(at filePlace) ([]byte, error) {
	f, err := m.o.FS.OpenFile(m.path(at.file), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	data := make([]byte, at.length)
	n, err := f.ReadAt(data, at.pos)
	_ = f.Close() // nothing was written
	if n < len(data) {
		return nil, err
	}
	if crc32.Checksum(data, castagnoli) != at.crc {
		return nil, fmt.Errorf("the block at position %d has a wrong checksum", at.pos)
	}
	return data, nil
}
