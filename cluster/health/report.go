package health

import (
	"encoding/binary"

	"github.com/balsa-broker/balsa/internal/memory"
)

// Report is what a broker says about itself in each ping.
//
//	flags 1 (bit 0: the disk hangs, bit 1: it is stalled, bits 2 and 3: Stored, bits 4 and 5: Pressure) |
//	metadata version 8, big endian
type Report struct {
	Hung     bool
	Stalled  bool
	Stored   memory.StoredLevel
	Pressure memory.Pressure
	Version  uint64
}

// ReportSize is the length of an encoded Report.
const ReportSize = 9

// Append appends the encoded report to b.
func (r Report) Append(b []byte) []byte {
	var flags byte
	if r.Hung {
		flags = 1
	}
	if r.Stalled {
		flags |= 2
	}
	flags |= byte(r.Stored)<<2 | byte(r.Pressure)<<4
	return binary.BigEndian.AppendUint64(append(b, flags), r.Version)
}

// ParseReport returns the report at the start of b, or nil if b is too short.
func ParseReport(b []byte) *Report {
	if len(b) < ReportSize {
		return nil
	}
	return &Report{
		Hung: b[0]&1 != 0, Stalled: b[0]&2 != 0, Stored: memory.StoredLevel(b[0] >> 2 & 3),
		Pressure: memory.Pressure(b[0] >> 4 & 3), Version: binary.BigEndian.Uint64(b[1:]),
	}
}
