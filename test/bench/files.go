package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// fileCosts compares an import, an export and an offline move with a bare qemu-img; see BenchmarkCost in
// internal/command/shared/imageimport.
func (b *bench) fileCosts(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "go", "test", "-run", "^$", "-bench", "Cost", "-benchtime", "1x",
		"virtlvm/internal/command/shared/imageimport")
	cmd.Env = append(os.Environ(), fmt.Sprint("VIRTLVM_BENCH_MIB=", b.plan.mib))
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot measure an import and an export: %w: %s", err, out)
	}
	took, _ := costsIn(string(out))
	for _, each := range []struct{ name, alone string }{{"import", "convert_in"}, {"export", "convert_out"}, {"move", "convert_in"}} {
		b.value(fmt.Sprintf("%s_%dMiB_ms", each.name, b.plan.mib), took[each.name], "ms", 0)
		b.value(each.name+"_per_convert_ratio", took[each.name]/took[each.alone], "x", 1.2)
	}
	return nil
}
