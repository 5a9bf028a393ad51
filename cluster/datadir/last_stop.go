package datadir

import (
	"errors"
	"fmt"
	"strings"
)

// Stop says how a broker's process ended. It is only logged: each log decides by its own state whether to recover.
type Stop string

const (
	CleanStop   Stop = "clean"
	UncleanStop Stop = "unclean"
	UnknownStop Stop = "unknown"
)

// The lock file has two lines of lockLineBytes each, padded with spaces:
//
//	process ID | Stop
//
// Versions that do not record their stop truncate the file when they start, so a record never outlives a downgrade.
const lockLineBytes = 16

func lockLine(value any) []byte { return fmt.Appendf(nil, "%-*v\n", lockLineBytes-1, value) }

// LastStop returns what RecordStop stored last, or UnknownStop.
func (h *Held) LastStop() Stop {
	var line [lockLineBytes]byte
	n, _ := h.file.ReadAt(line[:], lockLineBytes) // an unreadable record is unknown
	if s := Stop(strings.TrimSpace(string(line[:n]))); s == CleanStop || s == UncleanStop {
		return s
	}
	return UnknownStop
}

// RecordStop durably stores what the next process reports. If that fails, it removes the outdated record.
func (h *Held) RecordStop(s Stop) error {
	_, err := h.file.WriteAt(lockLine(s), lockLineBytes)
	if err == nil {
		err = h.file.Sync()
	}
	if err != nil {
		return errors.Join(err, h.file.Truncate(lockLineBytes))
	}
	return nil
}
