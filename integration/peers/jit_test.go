package peers

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestOnlyCompilerThreadsAreCounted(t *testing.T) {
	tasks := t.TempDir()
	for id, name := range []string{"java", "C1 CompilerThre", "C2 CompilerThre", "GC Thread#0"} {
		dir := filepath.Join(tasks, fmt.Sprint(id))
		stat := fmt.Appendf(nil, "%d (%s) S 1 7 7 0 -1 4194368 900 0 0 0 125 25 3 4 20 0\n", id, name)
		testkit.Must(t, os.Mkdir(dir, 0o755))
		testkit.Must(t, os.WriteFile(filepath.Join(dir, "stat"), stat, 0o644))
	}
	if seconds, threads := compilerSeconds(tasks); seconds != 3 || threads != 2 {
		t.Errorf("%v s in %d threads, want 3 s in 2", seconds, threads)
	}
}
