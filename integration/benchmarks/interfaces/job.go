//go:build benchmarks

package interfaces

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// A job is the input of a way: n items, whose names begin with the job's name. The items are objects, such as queues,
// or messages in a topic or queue that has the job's name.
type job struct {
	*site
	name     string
	n        int
	messages [][]byte     // one for each item, about 100 bytes of JSON
	input    []byte       // the standard input of a command, or the body of a request
	port     int          // the ZeroMQ port
	out      bytes.Buffer // what the way has printed or received
	file     *os.File     // replaces out while a command writes to a file
}

// A step is a part of a job. The context ends when the step returns.
type step func(ctx context.Context, j *job) error

// itemDigits is the length of the number in an item's name.
const itemDigits = 7

func (s *site) newJob(n int) *job {
	s.jobs++
	j := &job{site: s, name: fmt.Sprintf("job%04d", s.jobs), n: n}
	for i := range n {
		j.messages = append(j.messages, fmt.Appendf(nil, `{"id":"%s","text":"%064d"}`, j.item(i), i))
	}
	return j
}

func (j *job) item(i int) string { return fmt.Sprintf("%s-%0*d", j.name, itemDigits, i) }

func (j *job) items() []string {
	names := make([]string, j.n)
	for i := range names {
		names[i] = j.item(i)
	}
	return names
}

// expand replaces the variables in a command or request. $ITEM is the name of the item i, and $ID a number that no
// other job uses for an item.
func (j *job) expand(template string, i int) string {
	return strings.NewReplacer("$NAME", j.name, "$COUNT", strconv.Itoa(j.n), "$LAST", j.item(j.n-1),
		"$ITEM", j.item(i), "$INDEX", strconv.Itoa(i), "$PORT", strconv.Itoa(j.port),
		"$ID", strconv.Itoa(j.jobs*100_000+i)).Replace(template)
}

// repeat calls do for each item, or only once if all is false.
func (j *job) repeat(all bool, do func(i int) error) error {
	for i := range j.n {
		if err := do(i); err != nil || !all {
			return err
		}
	}
	return nil
}

// within runs the steps that are not nil, each within jobTimeout.
func (j *job) within(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if s == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, jobTimeout)
		err := s(ctx, j)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// sequence joins steps into one.
func sequence(steps ...step) step {
	return func(ctx context.Context, j *job) error { return j.within(ctx, steps...) }
}

// named returns the number of different items that the output names.
func (j *job) named() int {
	seen := map[string]bool{}
	for _, after := range bytes.Split(j.out.Bytes(), []byte(j.name+"-"))[1:] {
		number := string(after[:min(itemDigits, len(after))])
		if _, err := strconv.Atoi(number); err == nil {
			seen[number] = true
		}
	}
	return len(seen)
}

func (j *job) expect(items int) error {
	if got := j.named(); got != items {
		return fmt.Errorf("the output names %d items, want %d: %.200q", got, items, j.out.Bytes())
	}
	return nil
}

// These steps check the output.
func namesAll(_ context.Context, j *job) error  { return j.expect(j.n) }
func namesNone(_ context.Context, j *job) error { return j.expect(0) }

func isNotEmpty(_ context.Context, j *job) error {
	if j.out.Len() == 0 {
		return errors.New("the output is empty")
	}
	return nil
}

func namesLast(items int) step {
	return sequence(says("$LAST"), func(_ context.Context, j *job) error { return j.expect(items) })
}

func says(template string) step {
	return func(_ context.Context, j *job) error {
		if want := j.expand(template, 0); !bytes.Contains(j.out.Bytes(), []byte(want)) {
			return fmt.Errorf("the output lacks %q: %.200q", want, j.out.Bytes())
		}
		return nil
	}
}

// shows checks the cluster's state instead of the way's output. It allows for a broker that learns of a change later.
func shows(read way, check step) step {
	return func(ctx context.Context, j *job) error {
		patience, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return harness.Until(patience, 20*time.Millisecond, "check with "+read.name, func() error {
			j.out.Reset()
			return j.within(ctx, read.run, check)
		})
	}
}

// with gives a way an input that consists of the head, the template for each item, and the tail. $MESSAGE stands for
// the item's message.
func (w way) with(head, template, separator, tail string) way {
	return w.after(func(_ context.Context, j *job) error {
		parts := make([]string, j.n)
		for i := range parts {
			parts[i] = strings.ReplaceAll(template, "$MESSAGE", string(j.messages[i]))
			if strings.Contains(parts[i], "$") {
				parts[i] = j.expand(parts[i], i)
			}
		}
		j.input = []byte(j.expand(head, 0) + strings.Join(parts, separator) + tail)
		return nil
	})
}

func (w way) withLines(head, template string) way { return w.with(head, template, "\n", "\n") }

// after adds a step to the preparation of a way.
func (w way) after(prepare step) way {
	w.prepare = sequence(w.prepare, prepare)
	return w
}

// step returns the way as a step that is not timed.
func (w way) step() step { return sequence(w.prepare, w.run) }
