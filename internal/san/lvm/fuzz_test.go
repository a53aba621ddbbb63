package lvm

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/run"
)

func FuzzReport(f *testing.F) {
	for _, name := range []string{"lvs-2.03.31.json", "lvs-types.json", "vgs.json"} {
		seed, err := os.ReadFile("testdata/" + name)
		require.NoError(f, err)
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, out []byte) {
		res := withLog(run.Result{Stdout: out})
		vols, _ := parseVolumes(res)
		for _, v := range vols {
			require.NotContains(t, []string{v.VG, v.LV, v.ID.VG, v.ID.LV, v.LockLV}, "")
			require.GreaterOrEqual(t, v.Size, int64(0))
		}
		rep, _ := parseReport("vgs", res.Stdout)
		for _, part := range rep.Report {
			for _, r := range part.VG {
				if vg, err := parseVG(r); err == nil {
					require.NotContains(t, []string{vg.Name, vg.UUID, vg.LockType}, "")
				}
			}
		}
	})
}
