package server

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"

	"github.com/balsa-broker/balsa/internal/timerslack"
	"github.com/balsa-broker/balsa/protocol/record"
)

const (
	// fewFiles is the open-file limit below which a broker warns. Each partition keeps a few files open.
	fewFiles = 4096
	// tooFewFiles is the open-file limit below which a broker refuses to start.
	tooFewFiles = 256
)

// PrepareProcess configures what all brokers in a process share: the open-file limit, memory and timers. Background
// goroutines keep tuning the timers and garbage collection until ctx ends. A memoryLimit of 0 selects that of the
// machine or container.
func PrepareProcess(ctx context.Context, logger *slog.Logger, memoryLimit int64, brokers int) (*ProcessMemory, error) {
	timerslack.RelaxMonitor()
	go timerslack.Gather(ctx)
	files, err := raiseFileLimit()
	switch {
	case err != nil:
		logger.Warn("the limit on open files is not known", "err", err)
	case files < tooFewFiles:
		return nil, &FileLimitError{Limit: files, Wanted: fewFiles}
	case files < fewFiles:
		logger.Warn("few files may be open at once: raise the limit with ulimit -n, or lower --set balsa.max.partitions", "limit", files, "wanted", fewFiles)
	}
	m := newProcessMemory(memoryLimit, availableMemory(), brokers)
	m.report(logger)
	record.FitEncoders(m.heap.Load())
	debug.SetMemoryLimit(m.limitFor(memoryUse{}))
	go m.paceGC(ctx)
	go m.follow(ctx, logger)
	go m.collectWhileStrained(ctx)
	return m, nil
}

// checkDataDir creates the data directory and tests that it is writable, so that a wrong --data-dir gives one clear
// error.
func checkDataDir(dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return dataDirError(dir, err)
	}
	f, err := os.CreateTemp(dir, ".writable-")
	if err != nil {
		return dataDirError(dir, err)
	}
	_ = f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return dataDirError(dir, err)
	}
	return nil
}
