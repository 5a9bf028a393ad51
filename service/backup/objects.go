package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// Every object of a backup except its manifest is named CLUSTER/pieces/DATE/RANDOM, and has this format:
//
//	offset size field
//	     0    8 "BALSABAK"
//	     8    2 format version = 1
//	    10      extents, without separators
//
// The table or the manifest that refers to an extent has its position, size and checksum.
const objectHeader = "BALSABAK\x00\x01"

const (
	// pieceBytes limits a piece of a log, unless a single entry is larger.
	pieceBytes = 8 << 20
	// Extents below smallBytes share an object of about packBytes, so that small partitions need few requests.
	smallBytes = 1 << 20
	packBytes  = 4 << 20

	parallelPuts  = 4
	parallelLists = 16
	storeAttempts = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that an object does not have the content that was written.
var errDamaged = errors.New("the object is damaged")

// extent is a range of bytes in an object. The zero value stands for no data.
type extent struct {
	Object string `json:"object"`
	Offset int64  `json:"offset"`
	Size   int64  `json:"size"`
	CRC    uint32 `json:"crc32c"`
}

func (x extent) end() int64 { return x.Offset + x.Size }

// check verifies the extent's content.
func (x extent) check(content []byte) error {
	if crc32.Checksum(content, castagnoli) != x.CRC {
		return fmt.Errorf("%s: %w: wrong checksum of the bytes %d to %d", x.Object, errDamaged, x.Offset, x.end())
	}
	return nil
}

// read downloads and verifies the extent.
func (x extent) read(ctx context.Context, store remote.Store) ([]byte, error) {
	content := make([]byte, x.Size)
	if err := store.Get(ctx, x.Object, x.Offset, content); err != nil {
		return nil, err
	}
	return content, x.check(content)
}

// isLoss reports whether err means that an object is missing, damaged or archived, and not that the store has failed.
func isLoss(err error) bool {
	return errors.Is(err, errDamaged) || errors.Is(err, tiered.ErrDamaged) ||
		errors.Is(err, remote.ErrUnreadable) || isAbsence(err)
}

// isAbsence reports whether err is a loss that a listing shows too.
func isAbsence(err error) bool {
	return errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrTruncated)
}

// writer stores this broker's objects for all backups.
type writer struct {
	env           *env
	throttle      *remote.Throttle // callers wait for it before they add records
	uploadedBytes atomic.Int64
}

// packer stores extents in new objects, in the background. An extent is durable only after a successful flush. A packer
// is used by one goroutine, which must call flush last.
type packer struct {
	writer *writer
	ctx    context.Context // ends with the first failed upload
	fail   context.CancelCauseFunc
	prefix string

	name string // of the object that small extents are added to
	pack []byte
	puts errgroup.Group

	uploaded atomic.Int64
}

func (w *writer) newPacker(ctx context.Context) *packer {
	prefix := remote.PiecesPrefix(w.env.node.ClusterID()) + w.env.now().Format("20060102") + "/"
	k := &packer{writer: w, prefix: prefix}
	k.ctx, k.fail = context.WithCancelCause(ctx)
	k.puts.SetLimit(parallelPuts)
	return k
}

func (k *packer) newName() string {
	return fmt.Sprintf("%s%016x%016x", k.prefix, remote.Random(), remote.Random())
}

// add stores content, which it does not keep. It blocks while too many uploads are running.
func (k *packer) add(content []byte) extent {
	if len(content) >= smallBytes {
		return k.addAlone(content)
	}
	if k.pack == nil {
		k.name, k.pack = k.newName(), []byte(objectHeader)
	}
	x := extent{k.name, int64(len(k.pack)), int64(len(content)), crc32.Checksum(content, castagnoli)}
	k.pack = append(k.pack, content...)
	if len(k.pack) >= packBytes {
		k.seal()
	}
	return x
}

// addAlone is add for content that gets an object of its own.
func (k *packer) addAlone(content []byte) extent {
	x := extent{k.newName(), int64(len(objectHeader)), int64(len(content)), crc32.Checksum(content, castagnoli)}
	k.put(x.Object, append([]byte(objectHeader), content...))
	return x
}

func (k *packer) seal() {
	if k.pack != nil {
		k.put(k.name, k.pack)
		k.pack = nil
	}
}

func (k *packer) put(name string, object []byte) {
	k.puts.Go(func() error {
		if err := k.writer.put(k.ctx, name, object); err != nil {
			k.fail(err)
		} else {
			k.uploaded.Add(int64(len(object)))
		}
		return nil
	})
}

// flush returns nil when all extents that were added are durable.
func (k *packer) flush() error {
	k.seal()
	_ = k.puts.Wait() // the error is the cause of k.ctx
	return context.Cause(k.ctx)
}

// put stores an object, with retries. A retry has the same content, so it may use the same name.
func (w *writer) put(ctx context.Context, name string, object []byte) error {
	err := withRetries(ctx, func() error { return w.env.store.Put(ctx, name, remote.Bytes(object)) })
	if err == nil {
		w.uploadedBytes.Add(int64(len(object)))
	}
	return err
}

// inventory has the size of each object that exists in some directories of the store.
type inventory map[string]int64

// check returns an error unless the extent's object exists and is long enough.
func (in inventory) check(x extent) error {
	size, exists := in[x.Object]
	switch {
	case !exists:
		return fmt.Errorf("%s: %w", x.Object, remote.ErrNotFound)
	case size < x.end():
		return fmt.Errorf("%s: %w", x.Object, remote.ErrTruncated)
	}
	return nil
}

// inventoryOf lists the directories of the named objects. A directory that is not mounted is an error, and not a loss.
func inventoryOf(ctx context.Context, store *remote.Client, names map[string]bool) (found inventory, err error) {
	err = withRetries(ctx, func() (err error) {
		if found, err = remote.Sizes(ctx, store, names); err == nil && len(found) < len(names) {
			return store.CheckMarker(ctx)
		}
		return err
	})
	return found, err
}

// storePatience is how long a request is repeated while the store is down or throttles its clients.
const storePatience = time.Minute

// withRetries repeats a request while the store fails, so that a short outage does not end hours of work. Failures that
// need an operator, such as a wrong key, get only a few attempts.
func withRetries(ctx context.Context, request func() error) error {
	backoff := retry.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}
	began := time.Now()
	for attempt := 1; ; attempt++ {
		err := request()
		if err == nil || isLoss(err) {
			return err
		}
		cause := remote.CauseOf(err)
		transient := (cause == remote.Down || cause == remote.Slow) && time.Since(began) < storePatience
		if (attempt >= storeAttempts && !transient) || backoff.Wait(ctx) != nil {
			return err
		}
	}
}
