package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// stepTimeout ends a step that hangs. Test binaries have shorter timeouts of their own, which print their goroutines.
const stepTimeout = time.Hour

// untimedTimeout is the timeout of test binaries with a low priority. They may have to wait for all timed tests.
const untimedTimeout = stepTimeout - time.Minute

// A step is a process to run, and afterwards its result.
type step struct {
	suite, name string
	dir         string
	env, args   []string
	scratch     string // replaces TMPDIR, unless it is empty
	after       *step  // must pass first; may be nil
	last        bool   // it completes a job, whereas other steps prepare one
	lane        lane
	load        int  // the expected CPU use, in percent of one core
	alone       bool // no other step runs beside it, in any lane
	// limit is the time after which a run for a change does not start the step, or 0.
	limit time.Duration
	// again returns a shell command that repeats a test of the step, or the whole step if test is empty.
	again func(test string) string

	err          error
	log          string // the path of the output
	began, ended time.Time
	cpu          time.Duration
	output       output
}

func (s *step) String() string { return strings.TrimSpace(s.suite + " " + s.name) }

func (s *step) elapsed() time.Duration { return s.ended.Sub(s.began) }

func (s *step) run(ctx context.Context, logs string) {
	if ctx.Err() != nil {
		s.err = errNotRun
		return
	}
	s.log = filepath.Join(logs, strings.NewReplacer("/", "-", " ", "-").Replace(s.String())+".log")
	s.began = time.Now()
	err := s.execute(ctx)
	s.ended = time.Now()
	text, errRead := os.ReadFile(s.log)
	s.output = parse(string(text))
	s.err = errors.Join(err, errRead)
	if s.err == nil && len(s.output.failures()) > 0 {
		s.err = errors.New("exit status 0, although a test failed or did not end")
	}
}

func (s *step) execute(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	log, err := os.Create(s.log)
	if err != nil {
		return err
	}
	defer log.Close()
	args := s.args
	if nice, err := exec.LookPath("nice"); err == nil && s.lane != timed {
		args = slices.Concat([]string{nice, "-n", niceness[s.lane]}, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Environ(), s.env...)
	if s.scratch != "" {
		cmd.Env = append(cmd.Env, "TMPDIR="+s.scratch)
	}
	if s.lane == compiling {
		cmd.Env = append(cmd.Env, "GOGC=400") // Garbage collection is a fifth of the compiler's time.
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	err = cmd.Run()
	if cmd.ProcessState != nil {
		s.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return err
}

var plainWord = regexp.MustCompile(`^[\w./=,:+-]+$`)

// shell returns a command line that runs args in the directory and the environment of the step.
func (s *step) shell(args []string) string {
	quote := func(word string) string {
		if plainWord.MatchString(word) {
			return word
		}
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	var words []string
	if s.scratch != "" {
		words = append(words, "TMPDIR="+filepath.Dir(s.scratch))
	}
	for _, variable := range s.env {
		name, value, _ := strings.Cut(variable, "=")
		words = append(words, name+"="+quote(value))
	}
	for _, arg := range args {
		words = append(words, quote(arg))
	}
	if s.dir == "" {
		return strings.Join(words, " ")
	}
	return fmt.Sprintf("(cd %s && %s)", quote(s.dir), strings.Join(words, " "))
}
