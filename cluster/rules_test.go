package cluster

import (
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/testbed"
)

// Rule 3: metadata of another cluster is not followed, and the disk keeps its cluster's ID.
func TestRule3MetadataOfAnotherCluster(t *testing.T) {
	const ours = "ours"
	n := &registrar{
		local:    local{log: testbed.Logger(t, 1), opt: &Options{}},
		metadata: metaclient.New(metaclient.Options{ClusterID: ours}),
	}
	img := meta.NewImage()
	img.ClusterID = "theirs"
	if n.adopt(img) || !errors.Is(n.imageErr, datadir.ErrWrongCluster) || n.metadata.ClusterID() != ours {
		t.Errorf("adopted: %v, %q", n.imageErr, n.metadata.ClusterID())
	}
	img.ClusterID = ours
	if !n.adopt(img) {
		t.Error("our own metadata is not followed")
	}
}
