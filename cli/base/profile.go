package base

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Profile holds the connection flags of one cluster. It names the files that contain secrets, and has none itself.
type Profile struct {
	Brokers      []string `json:"brokers,omitempty"`
	ClientConfig string   `json:"client_config,omitempty"`
	User         string   `json:"user,omitempty"`
	PasswordFile string   `json:"password_file,omitempty"`
	CAFile       string   `json:"ca_file,omitempty"`
}

// Check verifies that the profile has an address, and that its files are valid. It contacts no broker.
func (p Profile) Check() error {
	_, err := NewConnector(ConnectorOptions{
		Brokers: p.Brokers, Config: p.ClientConfig, User: p.User, PasswordFile: p.PasswordFile, CaFile: p.CAFile,
		AskPassword: func(string) (string, error) { return "", nil }, needsAddress: true,
	})
	return err
}

// Profiles is the content of the user's profile file.
type Profiles struct {
	Version int                `json:"version"`
	Default string             `json:"default,omitempty"`
	ByName  map[string]Profile `json:"profiles"`
}

const (
	profilesVersion  = 1
	maxProfilesBytes = 1 << 20
)

// profilesPath returns the location of the profile file, or "" if the user has no home directory.
func profilesPath() string {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) {
		home, err := os.UserHomeDir()
		if err != nil {
			return ""
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "balsa", "profiles.json")
}

// ReadProfiles reads the profile file. A user without that file has no profiles. That includes service accounts, whose
// home directory is often inaccessible or not a directory.
func ReadProfiles() (*Profiles, error) {
	p, path := &Profiles{Version: profilesVersion}, profilesPath()
	if _, err := os.Lstat(path); err == nil {
		if err := p.read(path); err != nil {
			return nil, AsUsage(path, err)
		}
	}
	if p.ByName == nil {
		p.ByName = map[string]Profile{}
	}
	return p, nil
}

func (p *Profiles) read(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxProfilesBytes+1))
	if err != nil {
		return err
	}
	if len(b) > maxProfilesBytes {
		return fmt.Errorf("the file is larger than %d bytes", maxProfilesBytes)
	}
	err = DecodeDocument(b, p)
	if p.Version != profilesVersion {
		return fmt.Errorf("the file has version %d, and this program reads version %d", p.Version, profilesVersion)
	}
	return err
}

// Find returns a profile, or an error that lists the existing ones.
func (p *Profiles) Find(name string) (Profile, error) {
	found, ok := p.ByName[name]
	switch {
	case ok:
		return found, nil
	case len(p.ByName) == 0:
		return found, Errorf(ExitNotFound, "there is no profile %q; balsa profile create adds one", name)
	}
	return found, Errorf(ExitNotFound, "there is no profile %q, only %s", name, ShortList(SortedKeys(p.ByName)))
}

// ChangeProfiles applies a change to the profile file, and replaces the file atomically.
func ChangeProfiles(change func(*Profiles) error) error {
	path := profilesPath()
	if path == "" {
		return Usagef("there is no directory for profiles; set HOME or XDG_CONFIG_HOME")
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	// The new version is also the lock, so concurrent commands cannot undo each other's changes.
	next, err := os.OpenFile(path+".lock", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("another command is changing the profiles; if none is running, delete %s.lock", path)
	}
	if err != nil {
		return err
	}
	err = errors.Join(writeChanged(next, change), next.Close())
	if err == nil {
		err = os.Rename(next.Name(), path)
	}
	if err != nil {
		_ = os.Remove(next.Name())
	}
	return err
}

func writeChanged(to *os.File, change func(*Profiles) error) error {
	p, err := ReadProfiles()
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := errors.Join(change(p), PrintJSON(&b, p)); err != nil {
		return err
	}
	if b.Len() > maxProfilesBytes {
		return Usagef("the profiles would be larger than %d bytes", maxProfilesBytes)
	}
	_, err = b.WriteTo(to)
	return errors.Join(err, to.Sync())
}
