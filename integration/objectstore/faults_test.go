//go:build integration

package objectstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/bucket"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote/s3/s3test"
)

// TestBucketFailures makes the bucket fail in each way. Meanwhile records are written and read, a leader is killed and
// starts again, no segment is deleted that was not uploaded, and the status names the cause. Afterwards the brokers
// catch up, and all records are readable.
func TestBucketFailures(t *testing.T) {
	t.Parallel()
	proxy := bucket.StartProxy(s3test.Handler(bucket.Name))
	t.Cleanup(proxy.Close)
	c := start(t, store{setting: proxy.Setting(), env: bucket.AnyKey}.options(3, "balsa.remote.timeout.ms=2000"))
	x := c.tieredTopic("events", "local.retention.bytes", "1")
	x.write(3 * perSegment)
	x.awaitEviction(perSegment)
	for _, failure := range []struct {
		fault bucket.Fault
		says  string
	}{
		{bucket.Down, "The object store is unavailable"},
		{bucket.Stalled, "The object store is too slow"},
		{bucket.Full, "The object store is full"},
		{bucket.Refusing, "The object store refuses access"},
	} {
		t.Log(failure.says)
		proxy.Set(failure.fault)
		first := len(x.written)
		x.write(3 * perSegment)
		until(t, "the status names the cause", func(ctx context.Context) error {
			return c.statusSays(ctx, failure.says)
		})

		leader, err := c.Leader(deadline(t), x.name, 0)
		testkit.Must(t, err)
		testkit.Must(t, restart(c.Node(leader)))
		x.write(perSegment)
		testkit.Must(t, c.WaitReady(deadline(t)))
		x.expect("offset", first)
		if local, tiered := x.listOffset(earliestLocal), x.listOffset(latestTiered); local > tiered+1 ||
			tiered >= x.written[first].offset {
			t.Fatalf("the local log starts at %d and the tiered one ends at %d, but nothing from %d on was uploaded",
				local, tiered, x.written[first].offset)
		}
		// The new leader has an empty cache, unless it has served these records in an earlier round.
		if _, err := x.fetch(deadline(t), 0); errors.Is(err, kerr.OffsetOutOfRange) {
			t.Fatalf("a fetch of tiered records returns %v", err)
		}

		proxy.Set(nil)
		x.awaitEviction(first + 2*perSegment)
		until(t, "the status is clear", func(ctx context.Context) error {
			out, err := c.try(ctx, "cluster", "status")
			if err == nil && strings.Contains(out, failure.says) {
				err = errors.New(out)
			}
			return err
		})
	}
	x.expect("start", 0)
}

// TestDamagedObjectsAreReportedAndNeverSkipped damages one object and removes another. A consumer gets an error at
// each, the status names them, and the backup that needs them fails its verification. When the objects are put back,
// the consumer continues.
func TestDamagedObjectsAreReportedAndNeverSkipped(t *testing.T) {
	t.Parallel()
	s := directoryStore(t)
	c := start(t, s.options(3))
	x := c.tieredTopic("events", "local.retention.bytes", "1")
	// An object may hold several segments. Waiting for each upload produces several objects.
	for range 4 {
		x.write(2 * perSegment)
		x.awaitEviction(len(x.written) - 2*perSegment)
	}
	backup := c.backUp()
	c.run("backup", "verify", backup.ID)
	objects := listedObjects(t, s)
	damaged, missing := objects[1], objects[2]
	original, err := os.ReadFile(damaged.path)
	testkit.Must(t, err)
	flipped := slices.Clone(original)
	flipped[100] ^= 1
	aside := filepath.Join(t.TempDir(), "object")
	testkit.Must(t, errors.Join(os.WriteFile(damaged.path, flipped, 0o600), os.Rename(missing.path, aside)))

	for _, o := range []object{damaged, missing} {
		until(t, "the consumer gets an error, and the status names the object", func(ctx context.Context) error {
			offsets, err := x.fetch(ctx, o.from)
			if len(offsets) > 0 || errors.Is(err, kerr.OffsetOutOfRange) {
				t.Fatalf("a fetch at offset %d of %s returns %v, %v", o.from, o.path, offsets, err)
			}
			if !errors.Is(err, kerr.KafkaStorageError) {
				return errors.Join(err, errors.New("the fetch returns no storage error"))
			}
			// Only the leader that has tried to read the object knows about it.
			to, err := c.unreadableUpTo(ctx, o)
			if err != nil {
				return err
			}
			// The flipped bit affects only the first block, and an object may have several.
			if to <= o.from || to > o.to || (o == missing && to != o.to) {
				t.Fatalf("the offsets from %d to %d of %s are reported as unreadable", o.from, to, o.path)
			}
			return c.statusSays(ctx, fmt.Sprintf("Offsets %d to %d of %s:0 cannot be read", o.from, to-1, x.name))
		})
	}
	out, err := c.try(deadline(t), "backup", "verify", backup.ID, "-o", "json")
	names := func(o object) bool { return strings.Contains(out, filepath.Base(o.path)) }
	if err == nil || !names(damaged) || !names(missing) {
		t.Errorf("the verification does not name both objects: %v\n%s", err, out)
	}
	if _, err := c.try(deadline(t), "backup", "restore", "--topic", x.name, "--as", "copy"); err == nil {
		t.Error("a restore begins although an object is missing")
	}
	x.expect("offset", int(missing.to))

	testkit.Must(t, errors.Join(os.WriteFile(damaged.path, original, 0o600), os.Rename(aside, missing.path)))
	x.expect("start", 0)
	c.run("backup", "verify", backup.ID)
}

// object is a file with the offsets [from, to) of a tiered partition.
type object struct {
	path     string
	from, to int64
}

// listedObjects returns the objects of the only tiered partition, in order. It skips the test if a change of leader has
// left two objects with the same offsets, because the names do not show which one the partition uses.
func listedObjects(t *testing.T, s store) (objects []object) {
	t.Helper()
	for _, path := range harness.StoreFiles(t, s.dir, "topics") {
		o := object{path: path}
		_, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &o.from, &o.to)
		testkit.Must(t, err)
		if len(objects) > 0 && objects[len(objects)-1].to != o.from {
			t.Skipf("%s overlaps with another object", path)
		}
		objects = append(objects, o)
	}
	return objects
}

// unreadableUpTo returns the end of the unreadable offsets that the status reports at the start of an object.
func (c cluster) unreadableUpTo(ctx context.Context, o object) (int64, error) {
	status, err := api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}.Remote(ctx)
	if err != nil {
		return 0, err
	}
	for _, b := range status.Brokers {
		for _, u := range b.Tiered.Unreadable {
			if u.From == o.from && strings.HasSuffix(o.path, filepath.FromSlash(u.Object)) {
				return u.To, nil
			}
		}
	}
	return 0, fmt.Errorf("the status does not name %+v: %+v", o, status.Brokers)
}
