package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestChecksOfGoStatements(t *testing.T) {
	const none, hidden, values, long = "", "does not use this assignment", "prints only values", "121 columns"
	for statement, want := range map[string]string{
		`if m.state = wantsBody; size > 0 {}`:    hidden,
		`if d.Type = 1; d.Classic != nil {}`:     hidden,
		`if size := 1; m.size > 0 { use(size) }`: hidden,
		`if n++; done {}`:                        hidden,
		`if a {} else if b = 1; c {}`:            hidden,
		`switch n = 1; kind {}`:                  hidden,
		`if _, err = f(); err != nil {}`:         none,
		`if m.state = f(); m.state.ready() {}`:   none,
		`if list[i]++; list[i] > 1 {}`:           none,
		`switch n := f(); { case n > 0: }`:       none,
		`t.Fatalf("%v", got)`:                    values,
		`t.Errorf("%+v\n%.20q", got, want)`:      values,
		`t.Error(got)`:                           values,
		`u.t.Fatal(got, err)`:                    values,
		`t.Fatalf("%v, %v", got, err)`:           values,
		`t.Fatal(m["some key"])`:                 values,
		`t.Fatal(errand)`:                        values,
		`t.Fatalf("got %v, want %v", got, want)`: none,
		`t.Fatal("the queue has", got)`:          none,
		`t.Fatal(fmt.Sprint(tag))`:               values,
		`t.Fatal(fmt.Sprintf("got %v", v))`:      none,
		`t.Fatal(<-errs)`:                        none,
		`t.Fatalf("%v\n%s", err, out)`:           none,
		`log.Error(x)`:                           none,
		`t.Fatal(err)`:                           none,
		`t.Fatal(ctx.Err())`:                     none,
		`t.Errorf("%s: %v\n%s", dir, err, out)`:  none,
		`t.Errorf(format, args...)`:              none,
		`_ = fmt.Errorf("%v", got)`:              none,
		"\t// " + strings.Repeat("ä", 120-4-3):   none,
		"\t// " + strings.Repeat("a", 120-4-3+1): long,
	} {
		findings, err := checkFile("p_test.go", "package p\nfunc f() {\n"+statement+"\n}\n")
		if err != nil {
			t.Fatal(err)
		}
		if want == none && len(findings) > 0 {
			t.Errorf("%s has the findings %v, want none", statement, findings)
		}
		if want != none && (len(findings) != 1 || !strings.Contains(findings[0].message, want)) {
			t.Errorf("%s has the findings %v, want one with %q", statement, findings, want)
		}
	}
}

func TestOnlyNewAndChangedLinesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(args ...string) {
		identity := []string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
		if _, err := git(t.Context(), append(identity, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	write := func(name string, lines ...string) {
		if err := os.WriteFile(name, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	long := func(letter string) string { return strings.Repeat(letter, maxColumns+1) }

	run("init")
	write("edited.py", long("a"), "short", long("b"), "removed", long("c"))
	write("renamed.py", long("d"))
	write("deleted.py", long("e"))
	run("add", ".")
	run("commit", "-m", "old")
	run("tag", "old")

	// One change is committed, one is not, and one is in an untracked file.
	run("mv", "renamed.py", "moved.py")
	run("rm", "deleted.py")
	write("with space.py", "++ other.py", long("f"))
	run("add", ".")
	run("commit", "-m", "new")
	write("edited.py", long("a"), "short", long("g"), long("c"))
	write("untracked.py", long("h"))
	write("page.md", long("i"))

	reports, err := checkChanges(t.Context(), "old")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, report := range reports {
		place, _, _ := strings.Cut(report, ": ")
		got = append(got, place)
	}
	if want := []string{"edited.py:3", "untracked.py:1", "with space.py:2"}; !slices.Equal(got, want) {
		t.Errorf("reported %q, want %q", got, want)
	}
}
