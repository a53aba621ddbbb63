package move

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A source file that cannot be examined after the switch may have been written, so its copy must not be committed.
func TestStorageMigrationWaitsForItsSourceFile(t *testing.T) {
	suite.Ordinary(t)
	for _, tt := range []struct {
		name       string
		unreadable bool // the directory is not merely absent
		want       command.Outcome
	}{
		{name: "missing and unchanged", want: command.Done},
		{name: "missing and written", want: command.NotDone},
		{name: "unreadable and written", unreadable: true, want: command.NotDone},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := rig.New(t)
			path := vm1InLocalFile(r, "vm1.raw")
			dir := filepath.Dir(path)
			r.BeforeUndefine = sync.OnceFunc(func() {
				if tt.want == command.NotDone {
					require.NoError(t, os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
				}
				require.NoError(t, os.Rename(dir, dir+".away"))
				if tt.unreadable {
					require.NoError(t, os.Symlink(dir, dir))
				}
			})

			w := r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes)
			runMigrationJob(r, w)
			verdict := w.Tries(1)
			require.Equal(t, command.NotYet, verdict.Outcome, verdict.Reason)
			assert.Contains(t, verdict.Reason, "cannot determine whether "+path)
			assert.Contains(t, fmt.Sprint(r.Tags("vg_two/vm1")), model.TagIncomplete)

			require.NoError(t, os.RemoveAll(dir))
			require.NoError(t, os.Rename(dir+".away", dir))
			w.EndsAs(tt.want)
		})
	}
}

func TestStorageMigrationOfAFileReplacedAtTheSwitch(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	path := vm1InLocalFile(r, "vm1.raw")
	r.BeforeUndefine = sync.OnceFunc(func() {
		require.NoError(t, os.WriteFile(path+".new", []byte("newer"), 0o600))
		require.NoError(t, os.Rename(path+".new", path))
	})

	assert.Contains(t, r.MustAsk(r.A, api.KindGuestMove, rig.WithVolumes).EndsAs(command.NotDone), "was modified")
	assert.Contains(t, fmt.Sprint(r.Tags("vg_two/vm1")), model.TagIncomplete)
}

// runMigrationJob takes a migration with volumes to the end of its job, and leaves the command unfinished.
func runMigrationJob(r *rig.Rig, w *rig.Work) {
	r.Until("the job has begun", func() bool {
		w.Tries(1)
		return r.Jobs["kvm-a"].Begun() > 0
	})
	r.Jobs["kvm-a"].Wait()
}
