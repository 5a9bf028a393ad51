package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// SecurityFile holds a Security as JSON. A directory has it from the first change of its cluster's security.
const SecurityFile = "security.json"

const maxSecurityBytes = 1 << 20

// Security is a broker's own record of its cluster's security. It protects the broker from its start until its
// metadata is current.
type Security struct {
	meta.Security
	// OwnLogin is set if the broker's settings required a login when it last served clients.
	OwnLogin bool `json:"own_login,omitempty"`
}

// ReadSecurity returns the record of a data directory, and whether there is one.
func ReadSecurity(fsys vfs.FS, dir string) (s Security, found bool, err error) {
	name := filepath.Join(dir, SecurityFile)
	content, err := vfs.ReadFile(fsys, name, maxSecurityBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	if err != nil {
		return s, false, err
	}
	if err := json.Unmarshal(content, &s); err != nil {
		return s, false, fmt.Errorf("%s is damaged; delete it, and the broker rebuilds it from the cluster's "+
			"metadata: %w", name, err)
	}
	return s, true, nil
}

// Save replaces the record durably.
func (s Security) Save(fsys vfs.FS, dir string) error {
	content, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, dir, filepath.Join(dir, SecurityFile), append(content, '\n'))
}
