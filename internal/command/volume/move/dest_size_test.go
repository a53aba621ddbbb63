package move

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/command/shared/copies/copytest"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/storage"
)

func TestSizesOfDestinations(t *testing.T) {
	k := mover{Deps: copytest.Deps()}
	var answers copytest.Answers
	for _, src := range copytest.Sources() {
		isConvertible := copyplan.Convertible(src.Volume, false) == nil
		for _, to := range []string{storage.Raw, storage.Qcow2, "thin"} {
			for _, mode := range []string{"idle", "running", "sparse"} {
				disk := moveDisk{
					Volume: cmp.Or(src.Image.Volume, src.File.Path), File: src.File, Size: src.Size, Dest: "other/new",
					Format: src.Image.Format, ToFormat: to, Sparse: mode == "sparse",
				}
				thin := to == "thin"
				if thin {
					disk.ToFormat = storage.Qcow2
					disk.Tags = copyplan.WithThin([]string{"virtlvm.format=qcow2"}, copytest.Virtual)
					disk.Rewrite = mode == "idle" && isConvertible && !src.Thin()
				}
				var plan movePlan
				if mode != "idle" {
					plan.UUID = "guest"
				}

				isRefused := disk.changesFormat() && !isConvertible
				staysThin := src.Thin() && to == storage.Qcow2
				readsFile := thin && src.IsFile() && (plan.running() || !src.MustStayIntact())
				if isRefused || staysThin || readsFile {
					continue
				}
				if disk.Sparse && !thin {
					continue
				}
				planned, planErr := k.destRoom(t.Context(), plan, disk, src.Volume, copytest.Extent)
				created, err := k.newSize(t.Context(), plan.UUID, disk, src.Volume)
				answers.Add(fmt.Sprintf("%s, to %s, %s", src.Name, to, mode), cmp.Or(planErr, err), "planned %d, created %d", planned, created)
			}
		}
	}
	answers.Check(t)
}

func TestPlanRefusesRawVolumeOfAnotherSize(t *testing.T) {
	content := storage.Volume{Image: storage.Layer{Header: storage.Header{Size: copytest.Extent + 512}}}
	content.Image.Format = storage.Qcow2
	disk := moveDisk{Volume: "vg/odd", Dest: "other/odd", Format: storage.Qcow2, ToFormat: storage.Raw}
	_, err := mover{Deps: copytest.Deps()}.destRoom(t.Context(), movePlan{}, disk, content, copytest.Extent)
	require.ErrorContains(t, err, "so a raw volume would change it")
}
