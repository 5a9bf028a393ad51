package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/balsa-broker/balsa/integration/harness"
)

// compileAndRun downloads and compiles the tests before any broker starts. It then runs this program again in a network
// namespace, where the ports that the tests expect are free. Without namespaces, it runs the tests directly.
func compileAndRun(ctx context.Context, s suite, o options) (failed bool, err error) {
	if s.patch != nil {
		dir, err := os.MkdirTemp("", "balsa-suite-client-")
		if err != nil {
			return true, err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		if o.modfile, err = s.patch.apply(ctx, s, dir); err != nil {
			return true, err
		}
	}
	if harness.Isolated() {
		return run(ctx, s, o)
	}
	args := slices.Concat([]string{"list", "-export", "-test"}, s.buildFlags(o), []string{s.pkg})
	compile := exec.CommandContext(ctx, "go", args...)
	compile.Dir, compile.Stderr = s.module, os.Stderr
	if err := compile.Run(); err != nil || o.compile {
		return false, err
	}
	isolated, err := harness.Isolate(ctx, os.Args[1:]...)
	if err != nil {
		fmt.Println("the tests use the network of this machine:", err)
		return run(ctx, s, o)
	}
	bin, err := harness.Build()
	if err != nil {
		return true, err
	}
	isolated.Env = append(isolated.Env, "BALSA_BIN="+bin)
	err = isolated.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return true, nil
	}
	return false, err
}

func (s suite) buildFlags(o options) []string {
	return []string{"-tags=" + s.tags, "-modfile=" + o.modfile}
}
