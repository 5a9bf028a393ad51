//go:build unix

package server

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// permissionAdvice explains why the broker may not use a file of its data directory, and names the command that helps.
func permissionAdvice(dataDir, file string) string {
	info, err := os.Stat(file)
	for err != nil && filepath.Dir(file) != file {
		file = filepath.Dir(file)
		info, err = os.Stat(file)
	}
	if err != nil {
		return ""
	}
	owner, dir := info.Sys().(*syscall.Stat_t), humanize.Shell(dataDir)
	user := fmt.Sprintf("%d:%d", os.Geteuid(), os.Getegid())
	command := "chown -R " + user + " " + dir
	if _, err := os.Stat(dataDir); err != nil {
		command = "mkdir -p " + dir + " && " + command
	} else if int(owner.Uid) == os.Geteuid() {
		command = "chmod -R u+rwX " + dir
	}
	alternative := ""
	if owner.Gid == 0 && os.Getegid() != 0 && int(owner.Uid) != os.Geteuid() && info.Mode().Perm()&0o020 != 0 {
		alternative = fmt.Sprintf(". Group 0 may write there, so a container can instead run as user %d:0", os.Geteuid())
	}
	return fmt.Sprintf(". The broker runs as user %s, and %s belongs to %d:%d with mode %o. Run `%s` as root "+
		"(for a container: on the host, with the path of the mounted directory)%s",
		user, file, owner.Uid, owner.Gid, info.Mode().Perm(), command, alternative)
}
