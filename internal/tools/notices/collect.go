package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

// targets lists the release targets of internal/tools/dist.
var targets = []string{"darwin/amd64", "darwin/arm64", "linux/amd64", "linux/arm64", "windows/amd64", "windows/arm64"}

// mozillaData lists the packages that contain data under the MPL, which the licences of their modules do not mention.
var mozillaData = map[string]struct{ name, source string }{
	"golang.org/x/net/publicsuffix": {"The Public Suffix List", "https://publicsuffix.org/list/public_suffix_list.dat"},
	"golang.org/x/crypto/x509roots/fallback/bundle": {
		"Mozilla's root certificates",
		"https://raw.githubusercontent.com/mozilla/nss/refs/heads/master/lib/ckfw/builtins/certdata.txt",
	},
}

// goTexts is a module with the same LICENSE and PATENTS as Go. Some distributions remove these files from GOROOT.
const goTexts = "golang.org/x/sys"

var (
	licenceFile = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying)([-._].*)?$`)
	noticeFile  = regexp.MustCompile(`(?i)^(notices?|patents|copyright)(\.(txt|md))?$`)
	capital     = regexp.MustCompile(`[A-Z]`)
)

// module and linkedPackage are parts of the output of `go list -json`.
type (
	module struct {
		Path, Version, Dir string
		Main               bool
	}
	linkedPackage struct {
		ImportPath string
		EmbedFiles []string
		Module     *module // nil in the standard library
	}
)

// collect finds the notices for the program in the root of a repository. A text applies if it is in or above the
// directory of a linked package or of an embedded file. To add a third-party file to the console, put its licence
// beside it.
func collect(repository string, targets []string) (notices, error) {
	n := notices{texts: map[string]string{}, sources: map[string]string{}}
	packages, err := linked(repository, targets)
	if err != nil {
		return n, err
	}
	for _, p := range packages {
		if data, ok := mozillaData[p.ImportPath]; ok {
			n.sources[data.name+", in "+p.ImportPath] = data.source
		}
		dir := path.Join(".", strings.TrimPrefix(p.ImportPath, p.Module.Path))
		dirs := map[string]bool{dir: true}
		for _, file := range p.EmbedFiles {
			dirs[path.Join(dir, path.Dir(file))] = true
		}
		for dir := range dirs {
			if err := n.addFrom(p.Module, dir); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// linked returns the packages outside the standard library that the program contains on any of the targets.
func linked(repository string, targets []string) (map[string]linkedPackage, error) {
	packages := map[string]linkedPackage{}
	for _, target := range targets {
		system, arch, _ := strings.Cut(target, "/")
		cmd := exec.Command("go", "list", "-deps", "-buildvcs=false", "-json=ImportPath,EmbedFiles,Module", ".")
		cmd.Dir, cmd.Stderr = repository, os.Stderr
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOOS="+system, "GOARCH="+arch)
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("list the packages for %s: %w", target, err)
		}
		for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
			var p linkedPackage
			if err := decoder.Decode(&p); err != nil {
				return nil, err
			}
			if p.Module != nil {
				p.EmbedFiles = append(p.EmbedFiles, packages[p.ImportPath].EmbedFiles...)
				packages[p.ImportPath] = p
			}
		}
	}
	return packages, nil
}

// addFrom adds the texts in a directory of a module and in its parents, except those of Balsa itself.
func (n notices) addFrom(m *module, dir string) error {
	licensed := m.Main
	for ; dir != ".." && (dir != "." || !m.Main); dir = path.Join(dir, "..") {
		entries, err := os.ReadDir(filepath.Join(m.Dir, dir))
		if err != nil {
			return err
		}
		for _, e := range entries {
			licence := licenceFile.MatchString(e.Name()) && path.Ext(e.Name()) != ".go"
			if e.IsDir() || (!licence && !noticeFile.MatchString(e.Name())) {
				continue
			}
			licensed = licensed || licence
			if err := n.add(m, path.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	if !licensed {
		return fmt.Errorf("%s has no licence file", m.Path)
	}
	return nil
}

func (n notices) add(m *module, file string) error {
	data, err := os.ReadFile(filepath.Join(m.Dir, file))
	if err != nil {
		return err
	}
	text := strings.Trim(strings.ReplaceAll(string(data), "\r\n", "\n"), "\n")
	name := strings.TrimSpace(m.Path + " " + m.Version)
	n.texts[name+": "+file] = text
	if m.Path == goTexts {
		n.texts["The Go runtime and standard library: "+file] = text
	}
	if strings.Contains(text, "Mozilla Public License") && !m.Main {
		escaped := strings.ToLower(capital.ReplaceAllString(m.Path+"/@v/"+m.Version, "!$0"))
		n.sources[name] = "https://proxy.golang.org/" + escaped + ".zip"
	}
	return nil
}
