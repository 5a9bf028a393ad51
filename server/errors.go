package server

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/neterr"
	"github.com/balsa-broker/balsa/service/auth"
)

// SettingError reports a setting that the user must change before the broker can start.
type SettingError struct {
	Flag    string // the flag of `balsa serve` that sets it, without dashes
	Value   string // the value in question; empty if Problem names it
	Problem string // what is wrong, and what to do about it
}

func (e *SettingError) Error() string {
	if e.Value == "" {
		return fmt.Sprintf("--%s: %s", e.Flag, e.Problem)
	}
	return fmt.Sprintf("--%s %s: %s", e.Flag, e.Value, e.Problem)
}

// FileLimitError says that the process may open too few files to run a broker.
type FileLimitError struct{ Limit, Wanted uint64 }

func (e *FileLimitError) Error() string {
	return fmt.Sprintf("only %d files may be open at once; raise the limit (ulimit -n %d) before balsa serve", e.Limit, e.Wanted)
}

// listenError names the flag to change when a socket cannot be opened.
func listenError(flag, address string, err error) error {
	problem := neterr.Cause(err).Error()
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		problem = "the port is taken; stop what uses it, or give another"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		problem = "not an address of this machine"
	}
	return &SettingError{Flag: flag, Value: address, Problem: problem}
}

// dataDirError explains why the broker cannot write to its data directory.
func dataDirError(dir string, err error) error {
	file := dir
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		file, err = pe.Path, pe.Err
	}
	problem := "cannot write there: " + err.Error()
	if errors.Is(err, fs.ErrPermission) {
		problem += permissionAdvice(dir, file)
	}
	return &SettingError{Flag: "data-dir", Value: dir, Problem: problem}
}

// certificateError turns an error about a certificate file into a SettingError.
func certificateError(err error) error {
	if file, ok := errors.AsType[*auth.FileError](err); ok {
		return &SettingError{Flag: "set", Value: file.Setting + "=" + file.File, Problem: file.Problem}
	}
	return err
}

// explainStart turns an error of cluster.Start into a SettingError, if a flag is the cause.
func explainStart(err error, b *config.Broker) error {
	file, isFile := errors.AsType[*fs.PathError](err)
	switch {
	case isFile && errors.Is(err, fs.ErrPermission) && strings.HasPrefix(file.Path, filepath.Clean(b.DataDir())):
		return fmt.Errorf("%w%s", file, permissionAdvice(b.DataDir(), file.Path))
	case errors.Is(err, datadir.ErrLocked):
		return &SettingError{Flag: "data-dir", Value: b.DataDir(), Problem: "in use by another balsa process"}
	case errors.Is(err, datadir.ErrWrongNode):
		return &SettingError{Flag: "node-id", Value: fmt.Sprint(b.NodeID()), Problem: strings.TrimPrefix(err.Error(), "cluster: ")}
	case errors.Is(err, syscall.EADDRINUSE), errors.Is(err, syscall.EADDRNOTAVAIL):
		return listenError("cluster-listen", b.ClusterListen(), err)
	case strings.Contains(err.Error(), "gossip"): // memberlist does not wrap the system's error
		for _, e := range []syscall.Errno{syscall.EADDRINUSE, syscall.EADDRNOTAVAIL} {
			if strings.Contains(err.Error(), e.Error()) {
				return listenError("gossip-listen", b.GossipListen(), e)
			}
		}
	}
	return errors.New(strings.TrimPrefix(err.Error(), "cluster: "))
}
