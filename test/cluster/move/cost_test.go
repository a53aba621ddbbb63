package move

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// TestMoveCost is for `make bench`: what a move costs that copies nothing, by the size of the
// volume. There it prints "SIZE MILLISECONDS" of the median.
func TestMoveCost(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	rounds, bench := 1, os.Getenv("VIRTLVM_BENCH") != ""
	if bench {
		rounds = 15
	}
	r := rig.New(t)
	for _, size := range []int64{rig.Size, 10 << 30} {
		name := fmt.Sprint("size", size)
		r.AddVolume("vg_san", name, size)
		var took []time.Duration
		for i := range 2 * rounds {
			to := []string{"kvm-a", "kvm-b"}[i%2]
			began := time.Now()
			v := r.MustAsk(r.A, api.KindVolumeMove, api.MoveArgs{Volume: "vg_san/" + name, ToHost: to}).End()
			took = append(took, time.Since(began))
			require.Equal(t, command.Done, v.Outcome, v.Reason)
		}
		if bench {
			slices.Sort(took)
			fmt.Printf("%d %.2f\n", size, float64(took[len(took)/2].Microseconds())/1000)
		}
	}
	require.Less(t, allocatedBytes(r, "vg_san/size10737418240"), int64(1<<20), "a move that copies nothing has written")
}

// allocatedBytes is what the file behind a volume takes on disk.
func allocatedBytes(r *rig.Rig, name string) int64 {
	r.T.Helper()
	info, err := os.Stat(r.Data(name))
	require.NoError(r.T, err)
	return blocks(info)
}

func blocks(info os.FileInfo) int64 {
	if sys, ok := info.Sys().(*syscall.Stat_t); ok {
		return sys.Blocks * 512
	}
	return info.Size()
}
