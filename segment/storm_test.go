package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Several logs run all operations concurrently, with a small journal, on a disk whose writes, syncs and removals fail
// at random. Processes are killed, the power fails, and the journal is disabled and enabled. Each log opens with
// exactly its acknowledged, untruncated entries, and the journal is never corrupt.
//
// BALSA_ROUNDS sets the number of rounds, BALSA_SEED the first seed, and BALSA_STORM=own disables the journal. A round
// also depends on goroutine scheduling.
func TestStorm(t *testing.T) {
	rounds, err := strconv.Atoi(os.Getenv("BALSA_ROUNDS"))
	if err != nil {
		t.Skip("BALSA_ROUNDS is not set")
	}
	first := uint64(0)
	if n, err := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64); err == nil {
		first = n
	}
	for seed := first; seed < first+uint64(rounds) && !t.Failed(); seed++ {
		stormRound(t, seed)
	}
}

// stormLog is one log and its model. The entries below sure are durable.
type stormLog struct {
	name  string
	made  int
	m     *model
	reset *model // what a reset that failed would have left
	sure  uint64
	fsync atomic.Bool
	term  uint64
	trace []string
	did   string
}

type storm struct {
	t    *testing.T
	seed uint64
	fs   *crashfs.FS
	j    *Journal
	o    Options
	boot int
	life int
	bad  atomic.Pointer[string]
}

func stormRound(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 52))
	s := &storm{t: t, seed: seed, fs: crashfs.New(seed)}
	logs := make([]*stormLog, 2+rnd.IntN(4))
	for i := range logs {
		logs[i] = &stormLog{name: fmt.Sprintf("log-%d", i), m: &model{}}
		logs[i].fsync.Store(true)
	}
	faults := rnd.IntN(4) > 0
	var journaled uint64
	defer func() {
		if testing.Verbose() {
			t.Logf("seed %d: %d logs, %d appends journaled", seed, len(logs), journaled)
		}
	}()
	for life := range 6 {
		s.life = life
		s.fs.SetHook(nil)
		if !s.start(rnd) {
			return
		}
		if faults {
			s.faults(rnd.Uint64())
		}
		end := rnd.IntN(4)
		if end < 2 {
			s.fs.CrashAt(1 + rnd.IntN(300))
		}
		stop := make(chan struct{})
		var wg sync.WaitGroup
		left := atomic.Int32{}
		left.Store(int32(50 + rnd.IntN(250)))
		for _, l := range logs {
			r := rand.New(rand.NewPCG(rnd.Uint64(), 1))
			wg.Go(func() { s.run(l, r, &left, end == 3) })
		}
		if end == 2 {
			wg.Go(func() {
				for n := left.Load() / 2; left.Load() > n; {
					select {
					case <-stop:
						return
					default:
					}
				}
				s.fs.Kill()
			})
		}
		wg.Wait()
		close(stop)
		journaled += s.o.Sync.Stats().Journaled
		if t.Failed() {
			t.Logf("seed %d, life %d, end %d", seed, life, end)
			return
		}
		switch {
		case end == 3 && !s.fs.Crashed(): // stopped; the disk may refuse even that
			_ = s.j.Close()
			s.fs = s.fs.Kill()
			if rnd.IntN(2) == 0 {
				s.power()
			}
		case end == 2:
			s.fs = s.fs.Kill()
			if rnd.IntN(3) == 0 {
				s.power()
			}
		default:
			s.power()
		}
	}
}

func (s *storm) power() {
	s.fs = s.fs.Crash()
	s.boot++
}

// start opens the journal as a new process, sometimes after starts that fail or are killed.
func (s *storm) start(rnd *rand.Rand) bool {
	for try := 0; ; try++ {
		s.o = Options{FS: s.fs, Logger: quiet(), BootID: fmt.Sprint("boot-", s.boot), Sync: NewSyncer(2)}
		if try < 2 && rnd.IntN(3) == 0 {
			s.faults(rnd.Uint64())
			if rnd.IntN(2) == 0 {
				s.fs.CrashAt(1 + rnd.IntN(12))
			}
		}
		j, err := OpenJournal(JournalOptions{
			FS: s.fs, Dir: "/journal", Root: "/", Bytes: 4096 << rnd.IntN(3), Logger: quiet(),
			MayGrow: func() bool { return rand.IntN(2) == 0 },
		})
		if errors.Is(err, ErrJournalDamaged) {
			s.t.Errorf("seed %d: %v", s.seed, err)
			return false
		}
		s.fs.SetHook(nil)
		if !s.fs.Crashed() {
			s.fs.CrashAt(0)
		}
		switch {
		case err == nil && !s.fs.Crashed() && (try > 1 || rnd.IntN(5) > 0):
			s.o.Sync.UseJournal(j, []int{1, 1, 1, 2, -1}[rnd.IntN(5)])
			if os.Getenv("BALSA_STORM") == "own" {
				s.o.Sync.journalFrom = -1
			}
			s.j = j
			return true
		case s.fs.Crashed() || rnd.IntN(2) == 0:
			s.power()
		default:
			s.fs = s.fs.Kill()
		}
	}
}

func (s *storm) faults(seed uint64) {
	var mu sync.Mutex
	rnd := rand.New(rand.NewPCG(seed, 3))
	one := func(n int) bool { mu.Lock(); defer mu.Unlock(); return rnd.IntN(n) == 0 }
	s.fs.SetHook(func(op crashfs.Op, name string) error {
		journal, segment := strings.HasPrefix(name, "/journal"), strings.HasSuffix(name, logSuffix)
		switch op {
		case crashfs.OpSync:
			if bad := s.bad.Load(); segment && (one(80) || bad != nil && strings.HasPrefix(name, *bad)) || journal && one(60) {
				return syscall.EIO
			}
		case crashfs.OpWrite:
			if segment && one(60) {
				return syscall.ENOSPC
			}
			if segment && one(150) || journal && one(60) || strings.Contains(name, "/state") && one(80) {
				return syscall.EIO
			}
		case crashfs.OpRemove, crashfs.OpSyncDir, crashfs.OpRename:
			if journal && one(8) || one(25) {
				return syscall.EIO
			}
		}
		if one(400) {
			dir := name[:strings.LastIndexByte(name, '/')+1]
			if s.bad.Swap(nil) == nil && !journal {
				s.bad.Store(&dir)
			}
		}
		return nil
	})
}

// open opens a log until it does; nil: there is no file system any more.
func (s *storm) open(l *stormLog) *Log {
	o := s.o
	o.Dir = fmt.Sprintf("/%s-%d", l.name, l.made)
	o.Config = func() Config { return Config{Fsync: l.fsync.Load(), SegmentBytes: 3000, IndexIntervalBytes: 300} }
	for try := 0; ; try++ {
		log, err := Open(o)
		switch {
		case err == nil:
			if !s.settle(l, log) {
				return nil
			}
			return log
		case errors.Is(err, crashfs.ErrCrashed):
			return nil
		case errors.Is(err, ErrCorrupt):
			s.t.Errorf("seed %d: %s: %v\n%s", s.seed, o.Dir, err, strings.Join(l.trace[max(0, len(l.trace)-25):], "\n"))
			return nil
		case try > 50:
			s.bad.Store(nil)
		case try > 500:
			s.t.Errorf("seed %d: %s does not open: %v", s.seed, o.Dir, err)
			return nil
		}
	}
}

// settle checks that an opened log has an allowed content, and makes that the model.
func (s *storm) settle(l *stormLog, log *Log) bool {
	fail := func(format string, a ...any) bool {
		s.t.Errorf("seed %d: /%s-%d: %s\n%s", s.seed, l.name, l.made, fmt.Sprintf(format, a...), strings.Join(l.trace[max(0, len(l.trace)-40):], "\n"))
		return false
	}
	if l.reset != nil && log.FirstIndex() >= l.reset.first {
		l.m, l.sure = l.reset, 0
	}
	l.trace = append(l.trace, fmt.Sprintf("life %d: opened %s-%d: %d..%d", s.life, l.name, l.made, log.FirstIndex(), log.LastIndex()))
	l.reset = nil
	last := log.LastIndex()
	if last+1 < l.sure || last >= max(l.m.next(), 1) {
		return fail("it ends at %d, sure below %d, there were %d", last, l.sure, l.m.next())
	}
	if log.FirstIndex() > 0 {
		if log.FirstIndex() != l.m.first {
			return fail("begins at %d, not %d", log.FirstIndex(), l.m.first)
		}
		l.m.entries = l.m.entries[:last+1-l.m.first]
		i := l.m.first
		err := log.Scan(i, func(e Entry) bool {
			w := l.m.entries[i-l.m.first]
			if e.Index != w.Index || e.Term != w.Term || string(e.Payload) != string(w.Payload) || string(e.Header) != string(w.Header) {
				return fail("entry %d of term %d, want term %d", e.Index, e.Term, w.Term)
			}
			i++
			return true
		})
		if err != nil && !errors.Is(err, crashfs.ErrCrashed) {
			return fail("scan: %v", err)
		}
	} else {
		l.m = &model{}
	}
	l.sure = l.m.next()
	return true
}

func (s *storm) run(l *stormLog, rnd *rand.Rand, left *atomic.Int32, closing bool) {
	log := s.open(l)
	for log != nil && left.Add(-1) > 0 {
		before := fmt.Sprintf("%s-%d next %d term %d sure %d reset %v", l.name, l.made, l.m.next(), l.m.lastTerm(), l.sure, l.reset != nil)
		err := s.step(l, &log, rnd)
		l.trace = append(l.trace, fmt.Sprintf("life %d: %s -> %s next %d term %d: %v", s.life, before, l.did, l.m.next(), l.m.lastTerm(), err))
		switch {
		case errors.Is(err, crashfs.ErrCrashed):
			return
		case errors.Is(err, ErrFailed), errors.Is(err, ErrClosed):
			_ = log.Close()
			log = s.open(l)
		case log != nil:
			l.reset = nil
			if log.LastIndex()+1 != max(l.m.next(), 1) {
				if log.usable() != nil {
					continue
				}
				if l.m.entries = l.m.entries[:log.LastIndex()+1-max(l.m.first, 1)]; len(l.m.entries) == 0 && log.FirstIndex() == 0 {
					l.m = &model{}
				}
			}
		}
	}
	if log != nil && closing {
		_ = log.Close()
	}
}

func (s *storm) step(l *stormLog, log **Log, rnd *rand.Rand) error {
	lg := *log
	k := rnd.IntN(40)
	l.did = fmt.Sprint(k)
	switch {
	case k < 26:
		if l.term == 0 || rnd.IntN(12) == 0 {
			l.term++
		}
		l.term = max(l.term, l.m.lastTerm())
		index := max(l.m.next(), 1)
		var es []NewEntry
		if l.m.lastTerm() != l.term || rnd.IntN(3) == 0 {
			es = append(es, NewEntry{Index: index, Term: l.term, Type: Command, Data: payloadOf(rnd.Uint64(), rnd.IntN(400))})
			index++
		}
		if rnd.IntN(2) == 0 || len(es) == 0 {
			es = append(es, NewEntry{Index: index, Term: l.term, Type: Batch, Data: makeBatch(1+rnd.IntN(3), 1000, payloadOf(rnd.Uint64(), rnd.IntN(900)))})
		}
		fsync := l.fsync.Load()
		l.m.add(es)
		if err := lg.Append(es); err != nil {
			return err
		}
		if fsync {
			l.sure = l.m.next()
		}
	case k < 30:
		if l.m.first == 0 || len(l.m.entries) == 0 {
			return nil
		}
		first := l.m.next() - uint64(rnd.IntN(min(len(l.m.entries), 12)+1))
		was := l.m.clone()
		l.sure = min(l.sure, first)
		if err := lg.TruncateSuffix(first); err != nil {
			return err
		}
		l.m = was
		l.m.truncate(first)
		l.term++
	case k < 32:
		if err := lg.Roll(); err != nil {
			return err
		}
	case k == 32:
		m := &model{first: l.m.next() + 3, base: l.m.nextOffset() * int64(rnd.IntN(2)), prevTerm: l.m.lastTerm() + 1}
		m.start = m.base
		l.reset, l.sure = m, 0
		if err := lg.Reset(m.first, m.base, m.prevTerm); err != nil {
			return err
		}
		l.m, l.reset, l.sure, l.term = m, nil, m.next(), m.prevTerm+1
	case k < 35:
		if err := lg.Close(); err != nil && errors.Is(err, crashfs.ErrCrashed) {
			return err
		}
		*log = s.open(l)
	case k == 35:
		l.fsync.Store(!l.fsync.Load())
		if l.fsync.Load() {
			if err := lg.ApplyPolicy(); err != nil {
				return err
			}
		}
	case k == 37 && rnd.IntN(3) == 0: // deleted, and recreated in another directory
		_ = lg.Close()
		dir := fmt.Sprintf("/%s-%d", l.name, l.made)
		if err := s.fs.Rename(dir, dir+".deleted"); err != nil {
			*log = s.open(l)
			return nil //nolint:nilerr // the disk refused; the log stays
		}
		_ = s.fs.RemoveAll(dir + ".deleted")
		l.made++
		l.m, l.reset, l.sure, l.term = &model{}, nil, 0, 0
		*log = s.open(l)
	case k == 38:
		s.j.mu.Lock()
		s.j.triedAt = time.Time{} // made anew at once
		s.j.mu.Unlock()
	default:
		return lg.Sync()
	}
	return nil
}
