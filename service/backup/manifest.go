package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/segment/remote"
)

// manifest is the root of a backup. It is written last, so a backup exists if and only if its manifest does. The object
// CLUSTER/backups/ID has one line of text, followed by the manifest as JSON:
//
//	balsa-backup VERSION CRC
//
// VERSION is 1. CRC is the CRC-32C of the JSON, as 8 hexadecimal digits. Readers ignore fields that they do not know.
type manifest struct {
	ID      string    `json:"id"`
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
	Version string    `json:"balsa_version"`

	Image document `json:"image"` // from meta.EncodeImage
	Table document `json:"table"` // from table.encode
	// Committing lists the producers whose transactions were committed, but may lack markers in the backup.
	Committing []int64 `json:"committing,omitempty"`
	// Settings is nil in the backups of older versions.
	Settings *brokerSettings `json:"settings,omitempty"`
	// WithoutSecret lists the users whose secret for RocketMQ clients is omitted from the image.
	WithoutSecret []string `json:"without_secret,omitempty"`
	// VHost is set if the backup has only this virtual host. It needs meta.TeamsLevel.
	VHost string `json:"vhost,omitempty"`

	// The remaining fields only describe the backup. See api.Backup.
	Topics       int                    `json:"topics"`
	Queues       int                    `json:"queues"`
	Partitions   int                    `json:"partitions"`
	Bytes        int64                  `json:"bytes"`
	Uploaded     int64                  `json:"uploaded_bytes"`
	TookMillis   int64                  `json:"took_ms"`
	PauseMillis  int64                  `json:"pause_ms"`
	MissingCount int                    `json:"missing_count"`
	Missing      []api.MissingPartition `json:"missing,omitempty"`
	LostObjects  int                    `json:"lost_objects,omitempty"` // the tiered objects that make it partial
	Excluded     exclusion              `json:"excluded,omitzero"`

	// err says why the manifest cannot be read. Only ID, Cluster and Time are then set, from the object's name.
	err error
}

const (
	manifestVersion  = 1
	manifestLine     = "balsa-backup %d %08x"
	maxManifestBytes = 64 << 20
	maxDocumentBytes = 1 << 31
	// maxListed limits the missing partitions that a manifest lists, and the problems that a response lists.
	maxListed = 100
)

// errTooNew means that a later version of Balsa has made a backup.
var errTooNew = errors.New("the backup has a newer format, and needs a newer version of Balsa")

func (m *manifest) name() string { return remote.BackupsPrefix(m.Cluster) + m.ID }

func (m *manifest) complete() bool { return m.err == nil && m.MissingCount == 0 }

func (m *manifest) empty() bool { return m.Topics+m.Queues == 0 }

func (m *manifest) encode() ([]byte, error) {
	content, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	content = append(content, '\n')
	line := fmt.Appendf(nil, manifestLine+"\n", manifestVersion, crc32.Checksum(content, castagnoli))
	return append(line, content...), nil
}

func decodeManifest(b []byte) (*manifest, error) {
	line, content, _ := bytes.Cut(b, []byte("\n"))
	var version int
	var sum uint32
	if _, err := fmt.Sscanf(string(line), "balsa-backup %d %x", &version, &sum); err != nil {
		return nil, fmt.Errorf("%w: it is not a manifest", errDamaged)
	}
	if version > manifestVersion {
		return nil, errTooNew
	}
	if string(line) != fmt.Sprintf(manifestLine, manifestVersion, crc32.Checksum(content, castagnoli)) {
		return nil, fmt.Errorf("%w: wrong checksum", errDamaged)
	}
	m := &manifest{}
	if err := json.Unmarshal(content, m); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if !m.Image.valid() || !m.Table.valid() {
		return nil, fmt.Errorf("%w: it lacks the image or the table", errDamaged)
	}
	return m, nil
}

// describe returns the manifest's description for the HTTP API, or nil if m is nil.
func (m *manifest) describe() *api.Backup {
	if m == nil {
		return nil
	}
	b := &api.Backup{
		ID: m.ID, Cluster: m.Cluster, Time: m.Time, Version: m.Version, Topics: m.Topics, Queues: m.Queues,
		Partitions: m.Partitions, Bytes: m.Bytes, Uploaded: m.Uploaded, TookMillis: m.TookMillis,
		PauseMillis: m.PauseMillis, MissingCount: m.MissingCount, Missing: m.Missing,
		ExcludedCount: m.Excluded.Count, Excluded: m.Excluded.Names, VHost: m.VHost,
	}
	if m.err != nil {
		b.Error = m.err.Error()
	}
	return b
}

func (m *manifest) readImage(ctx context.Context, store remote.Store) (*meta.Image, error) {
	b, err := m.Image.load(ctx, store)
	if err != nil {
		return nil, err
	}
	img, err := meta.DecodeImage(b)
	if errors.Is(err, meta.ErrTooNew) {
		return nil, fmt.Errorf("%w: %w", errTooNew, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", m.Image.Object, errDamaged, err)
	}
	return img, nil
}

func (m *manifest) readTable(ctx context.Context, store remote.Store) (table, error) {
	b, err := m.Table.load(ctx, store)
	if err != nil {
		return nil, err
	}
	t, err := decodeTable(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", m.Table.Object, errDamaged, err)
	}
	for key, e := range t {
		if !e.whole() {
			return nil, fmt.Errorf("%s: %w: the log of partition %d of topic %s has a hole",
				m.Table.Object, errDamaged, key.Partition, key.Topic)
		}
	}
	return t, nil
}

// document is an extent that is compressed with zstd. Backups share a document for as long as its content is the same.
type document struct {
	extent
	RawSize int64  `json:"raw_size"`
	SHA256  string `json:"sha256"` // of the uncompressed content
}

func (d document) valid() bool {
	return d.Offset >= 0 && d.Offset <= maxExtentBytes && d.Size > 0 && d.Size <= maxExtentBytes &&
		d.RawSize > 0 && d.RawSize <= maxDocumentBytes && remote.ValidName(d.Object) == nil
}

func digest(content []byte) string {
	return fmt.Sprintf("%x", sha256.Sum256(content))
}

// addDocument compresses and stores content.
func (k *packer) addDocument(content []byte) (document, error) {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(1<<20))
	if err != nil {
		return document{}, err
	}
	return document{k.addAlone(w.EncodeAll(content, nil)), int64(len(content)), digest(content)}, nil
}

func (d document) load(ctx context.Context, store remote.Store) ([]byte, error) {
	compressed, err := d.read(ctx, store)
	if err != nil {
		return nil, err
	}
	r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxDocumentBytes))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	content, err := r.DecodeAll(compressed, nil)
	if err != nil || int64(len(content)) != d.RawSize || digest(content) != d.SHA256 {
		return nil, fmt.Errorf("%s: %w: it cannot be decompressed", d.Object, errDamaged)
	}
	return content, nil
}
