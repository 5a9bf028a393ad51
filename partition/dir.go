package partition

import "github.com/balsa-broker/balsa/internal/vfs"

// Dir returns the replica's directory, in which other packages may keep files that are derived from the log. Such files
// are deleted with the replica. The caller must not create the directory. The name is empty for an in-memory partition.
func (p *Partition) Dir() (fsys vfs.FS, name string) {
	if p.mem != nil {
		return nil, ""
	}
	return p.o.FS, p.o.Dir
}
