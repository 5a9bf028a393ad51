package peers

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// InstallJars installs Maven artifacts, given as GROUP:ARTIFACT:VERSION, with their dependencies. It returns the class
// path. The name must change whenever the artifacts do.
func InstallJars(ctx context.Context, name string, artifacts ...string) (string, error) {
	dir, err := install.Dir(name)
	if err != nil {
		return "", err
	}
	lib := filepath.Join(dir, "lib")
	classPath := filepath.Join(lib, "*")
	if _, err := os.Stat(lib); err == nil {
		return classPath, nil
	}
	if err := install.RequireTool("mvn", "Debian: apt-get install maven"); err != nil {
		return "", err
	}
	unlock, err := install.Lock(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(lib); err == nil {
		return classPath, nil
	}
	var pom strings.Builder
	pom.WriteString("<project><modelVersion>4.0.0</modelVersion><groupId>balsa</groupId><artifactId>peer</artifactId>" +
		"<version>1</version><packaging>pom</packaging><dependencies>\n")
	for _, artifact := range artifacts {
		part := strings.Split(artifact, ":")
		fmt.Fprintf(&pom, "<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>\n",
			part[0], part[1], part[2])
	}
	pom.WriteString("</dependencies></project>\n")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, "pom.xml"), []byte(pom.String()), 0o644); err != nil {
		return "", err
	}
	// Download into a temporary directory and rename it, so that an interrupted download is not mistaken for an
	// installation.
	partial := lib + ".partial"
	err = install.Download(ctx, dir, "Maven Central", "mvn", "--batch-mode", "--quiet",
		"dependency:copy-dependencies", "-DoutputDirectory="+partial)
	if err != nil {
		return "", err
	}
	return classPath, os.Rename(partial, lib)
}

// InstallNodePackage installs a package from npm, and returns the directory for NODE_PATH.
func InstallNodePackage(ctx context.Context, name, version string) (string, error) {
	if err := install.RequireTool("npm", "Debian: apt-get install npm"); err != nil {
		return "", err
	}
	dir, err := install.Dir(name + "-" + version)
	if err != nil {
		return "", err
	}
	unlock, err := install.Lock(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()

	modules, partial := filepath.Join(dir, "node_modules"), dir+".partial"
	if _, err := os.Stat(dir); err == nil {
		return modules, nil
	}
	err = install.Download(ctx, "", "npm", "npm", "install", "--prefix", partial, "--ignore-scripts", "--no-audit",
		"--no-fund", name+"@"+version)
	if err != nil {
		return "", err
	}
	return modules, os.Rename(partial, dir)
}

// InstallWheel installs a binary package from PyPI for an interpreter, and returns the directory for PYTHONPATH. Each
// pin, such as "protobuf==4.25.8", selects the version of a dependency.
func InstallWheel(ctx context.Context, python, name, version string, pins ...string) (string, error) {
	return installPython(ctx, python, name, version, pins, python, "-m", "pip", "install", "--only-binary=:all:")
}

// BuildWheel is like InstallWheel for python3, but compiles the packages that PyPI has only as source code.
func BuildWheel(ctx context.Context, name, version string, pins ...string) (string, error) {
	if err := install.RequireTool("gcc", "Debian: apt-get install gcc"); err != nil {
		return "", err
	}
	const findHeader = "import os, sysconfig; os.stat(sysconfig.get_path('include') + '/Python.h')"
	if exec.CommandContext(ctx, "python3", "-c", findHeader).Run() != nil {
		return "", fmt.Errorf("%w: Python.h is not installed (Debian: apt-get install python3-dev)", ErrUnavailable)
	}
	// Optimizing would take most of the time of the build.
	return installPython(ctx, "python3", name, version, pins,
		"env", "CFLAGS=-O0 -g0", "python3", "-m", "pip", "install")
}

// installPython installs a package with the command pip, unless it is already installed.
func installPython(ctx context.Context, python, name, version string, pins []string, pip ...string) (string, error) {
	const printTag = "import pip, sys; print(sys.implementation.cache_tag)"
	tag, err := exec.CommandContext(ctx, python, "-c", printTag).Output()
	if err != nil {
		return "", fmt.Errorf("%w: pip is not installed (Debian: apt-get install python3-pip): %w", ErrUnavailable, err)
	}
	dir, err := install.Dir(strings.Join(append([]string{name, version, strings.TrimSpace(string(tag))}, pins...), "-"))
	if err != nil {
		return "", err
	}
	unlock, err := install.Lock(ctx, dir)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	partial := dir + ".partial"
	pip = append(pip, "--quiet", "--retries=1", "--upgrade", "--target", partial, name+"=="+version)
	if err := install.Download(ctx, "", "PyPI", pip[0], append(pip[1:], pins...)...); err != nil {
		return "", err
	}
	return dir, os.Rename(partial, dir)
}
