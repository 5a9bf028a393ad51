package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

func (j *Journal) path(i int) string { return filepath.Join(j.o.Dir, fmt.Sprintf("journal-%d", i)) }

// removeFiles durably removes both files, whose content must be synced in the logs' own files. The older file is
// removed first. If only the older file survived a crash, its replay would restore data that logs have since truncated
// (safety rule 9).
func (j *Journal) removeFiles(newest int) error {
	for _, i := range []int{1 - newest, newest} {
		if err := j.remove(j.path(i)); err != nil {
			return fmt.Errorf("segment: remove the journal: %w", err)
		}
	}
	return nil
}

// remove durably removes a journal file. It syncs the directory even if the file is missing, because an earlier attempt
// may have stopped before its sync.
func (j *Journal) remove(name string) error {
	if err := vfs.Remove(j.o.FS, name); err != nil {
		return err
	}
	if err := j.o.FS.SyncDir(j.o.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) { // a missing directory is fine
		return err
	}
	return nil
}

// make creates both files and allocates their space. It does not fill them with zeros, because appends are already
// waiting for the disk. vfs.Direct does that step by step.
func (j *Journal) make() (files [2]vfs.File, err error) {
	defer func() {
		if err != nil {
			for _, f := range files {
				if f != nil {
					_ = f.Close()
				}
			}
			err = errors.Join(err, j.removeFiles(0)) // they are empty
		}
	}()
	if err := j.o.FS.MkdirAll(j.o.Dir, 0o755); err != nil {
		return files, err
	}
	for i := range files {
		if files[i], err = j.o.FS.OpenFile(j.path(i), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644); err != nil {
			return files, err
		}
		files[i] = vfs.Direct(files[i])
		if err := files[i].Allocate(0, j.o.Bytes); err != nil {
			return files, err
		}
		if err := files[i].Sync(); err != nil {
			return files, err
		}
	}
	return files, errors.Join(j.o.FS.SyncDir(j.o.Dir), j.o.FS.SyncDir(filepath.Dir(j.o.Dir)))
}

// inUse reports whether the journal's files exist.
func (j *Journal) inUse() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.made
}

// ready reports whether the journal accepts appends. If its files do not exist, it starts creating them. mu must be
// held.
func (j *Journal) ready() bool {
	if j.closed || j.broken != nil || j.reading {
		return false
	}
	if j.made {
		return true
	}
	if j.making || time.Since(j.triedAt) < journalRetry {
		return false
	}
	j.triedAt, j.making = time.Now(), true
	j.work.Go(func() {
		defer func() {
			j.mu.Lock()
			j.making = false
			j.mu.Unlock()
		}()
		if err := j.prepare(); err != nil {
			j.o.Logger.Warn("cannot create the journal; each log syncs its own file", "dir", j.o.Dir, "error", err)
		}
	})
	return false
}

// prepare creates the files and enables appends.
func (j *Journal) prepare() error {
	files, err := j.make()
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range j.files {
		j.files[i] = journalFile{
			f: files[i], limit: j.o.Bytes, dirty: make(map[string]journaled), named: make(map[string]bool),
		}
	}
	j.gen++
	j.files[j.current].gen = j.gen
	j.wroteAt = time.Now()
	j.files[j.current].began = j.wroteAt
	j.made = true
	return nil
}

func aligned(n int64) int64 { return (n + journalAlign - 1) / journalAlign * journalAlign }

// seal turns b, which has space for a header, into the next batch of c. mu must be held.
func (j *Journal) seal(b []byte, c *journalFile, count uint32) []byte {
	j.number++
	b = sealJournal(b, c.gen, j.number, count)
	c.pos += int64(len(b))
	return b
}

// sealJournal fills in the header of a batch and pads it to a whole sector.
func sealJournal(b []byte, gen, number uint64, count uint32) []byte {
	n := len(b)
	b = append(b, make([]byte, aligned(int64(n))-int64(n))...)
	copy(b, journalMagic)
	binary.BigEndian.PutUint64(b[8:], gen)
	binary.BigEndian.PutUint64(b[16:], number)
	binary.BigEndian.PutUint32(b[24:], uint32(n))
	binary.BigEndian.PutUint32(b[28:], count)
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[8:n], castagnoli))
	return b
}
