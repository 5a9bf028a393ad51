package membership

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
)

// Rule 3: metadata of another cluster is not followed, and the disk keeps its cluster's ID.
func TestRule3MetadataOfAnotherCluster(t *testing.T) {
	const ours = "ours"
	n := NewRegistrar(Options{
		Logger: slog.New(slog.DiscardHandler), Metadata: metaclient.New(metaclient.Options{ClusterID: ours}),
	})
	img := meta.NewImage()
	img.ClusterID = "theirs"
	if n.Adopt(img) || !errors.Is(n.imageErr, datadir.ErrWrongCluster) || n.metadata.ClusterID() != ours {
		t.Errorf("adopted: %v, %q", n.imageErr, n.metadata.ClusterID())
	}
	img.ClusterID = ours
	if !n.Adopt(img) {
		t.Error("our own metadata is not followed")
	}
}
