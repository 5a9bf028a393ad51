package segment

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	journalFlushBurst = 4  // logs that are synced without a pause
	minFlushRate      = 50 // logs per second
)

// flush starts syncing the logs that a full file refers to. A burst of syncs would stall all appends, so they are
// spread over two thirds of the time in which the file was filled. mu must be held.
func (j *Journal) flush(o *journalFile) {
	o.busy = true
	logs := maps.Clone(o.dirty)
	filled := max(o.filled, time.Millisecond)
	perSecond := rate.Limit(max(minFlushRate, 1.5*float64(len(logs))/filled.Seconds()))
	ctx, hurry := context.WithCancel(context.Background())
	j.hurry = hurry
	f, end, stale := o.f, o.pos, o.stale
	o.stale = end
	j.work.Go(func() {
		defer hurry()
		done := j.flushLogs(ctx, perSecond, logs)
		if err := eraseTail(f, end, stale); err != nil {
			j.fail(err)
		}

		j.mu.Lock()
		defer j.mu.Unlock()
		for _, n := range done {
			delete(o.dirty, n)
		}
		o.busy = false
		j.idle.Broadcast()
	})
}

// eraseTail overwrites what the previous generation of a full file has left behind the end of this one. Those bytes may
// be deleted records, and no later generation need reach them. The next generation's first sync covers the write.
func eraseTail(f vfs.File, end, stale int64) error {
	if stale <= end {
		return nil
	}
	size, err := f.Size()
	if err != nil {
		return err
	}

	stale = min(stale, size) // the file may have shrunk
	zeros := make([]byte, min(max(stale-end, 0), journalBatch))
	for at := end; at < stale; at += journalBatch {
		if _, err := f.WriteAt(zeros[:min(stale-at, journalBatch)], at); err != nil {
			return err
		}
	}
	return nil
}

// flushLogs syncs the logs' own files, and returns the names of the logs that were synced successfully. The syncs are
// rate-limited until ctx ends.
func (j *Journal) flushLogs(ctx context.Context, perSecond rate.Limit, logs map[string]journaled) []string {
	pace := rate.NewLimiter(perSecond, journalFlushBurst)
	return forLogs(logs, func(n string, l journaled) bool {
		_ = pace.Wait(ctx)
		err := l.flushJournaled()
		if err != nil {
			j.o.Logger.Error("a log that was journaled cannot be synced", "log", n, "error", err)
		}
		return err == nil
	})
}

// forLogs calls f for each log, and returns the names for which f returned true. It runs several calls concurrently,
// because concurrent syncs share file system commits.
func forLogs[T any](logs map[string]T, f func(name string, of T) bool) (yes []string) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	slots := make(chan struct{}, 16)
	for n, of := range logs {
		slots <- struct{}{}
		wg.Go(func() {
			ok := f(n, of)
			<-slots
			if ok {
				mu.Lock()
				yes = append(yes, n)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return yes
}

// fail stops using the journal after a disk error (safety rule 8). The earlier records are still durable, and their
// logs are synced immediately.
func (j *Journal) fail(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.broken != nil {
		return
	}
	j.broken = err
	j.o.Logger.Error("the journal accepts no more appends; each log syncs its own file", "dir", j.o.Dir, "error", err)
	j.retireSoon()
}

func (j *Journal) retireSoon() {
	j.work.Go(func() {
		if err := j.retire(); err != nil {
			j.o.Logger.Error("the journal cannot be removed", "dir", j.o.Dir, "error", err)
		}
	})
}

// retire syncs all journaled logs and removes the journal's files, which are recreated when next needed. The records of
// a log that cannot be synced are kept until that log is reopened.
func (j *Journal) retire() error {
	j.retiring.Lock()
	defer j.retiring.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.made {
		return nil
	}
	if j.broken == nil {
		j.broken = ErrNoJournal // rejects further appends
	}
	j.hurry()
	for j.writing || j.files[0].busy || j.files[1].busy {
		j.idle.Wait() // a flush that finished later would modify the state of the recreated files
	}
	logs := make(map[string]journaled)
	for i := range j.files {
		maps.Copy(logs, j.files[i].dirty)
	}
	j.mu.Unlock()
	done := j.flushLogs(context.Background(), rate.Inf, logs)
	j.mu.Lock()
	for _, n := range done {
		delete(logs, n)
	}
	newest := j.current
	if j.files[newest].before != nil { // the file on disk may still hold its previous generation
		newest = 1 - newest
	}
	j.mu.Unlock()
	err := j.keepUnsynced(logs)
	if err == nil {
		err = j.removeFiles(newest)
	}
	j.mu.Lock()
	if err != nil {
		return err
	}
	for i := range j.files {
		_ = j.files[i].f.Close()
		j.files[i] = journalFile{}
	}
	j.made, j.broken, j.current = false, nil, 0
	return nil
}

// Close syncs all journaled logs and removes the journal's files. The records of a log that cannot be synced are kept
// for the next start. The logs must be closed first.
func (j *Journal) Close() error {
	j.mu.Lock()
	j.closed = true
	j.hurry()
	for j.writing {
		j.idle.Wait()
	}
	j.mu.Unlock()
	j.work.Wait()
	return j.retire()
}
