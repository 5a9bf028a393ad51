package gossip

import (
	"encoding/json"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/vfs"
)

func LoadHints(fsys vfs.FS, dir string) map[int32]Hint {
	hints := make(map[int32]Hint)
	if b, err := vfs.ReadFile(fsys, filepath.Join(dir, datadir.PeersFile), maxHintsSize); err == nil {
		_ = json.Unmarshal(b, &hints) // the addresses are only hints, so a damaged file is ignored
	}
	return hints
}

func SaveHints(fsys vfs.FS, dir string, hints map[int32]Hint) error {
	b, err := json.Marshal(hints)
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, dir, filepath.Join(dir, datadir.PeersFile), b)
}

// Hint holds a broker's last known addresses. They are used only to try to reach it.
type Hint struct {
	Gossip  string `json:"gossip"`
	Cluster string `json:"cluster"`
}

const maxHintsSize = 1 << 20
