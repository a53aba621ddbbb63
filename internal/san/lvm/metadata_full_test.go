package lvm

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/run"
)

func TestFullMetadataAreaIsNamed(t *testing.T) {
	const stderr = "  VG vg_two 61 metadata on /dev/sdc (521999 bytes) exceeds maximum metadata size (521472 bytes)\n" +
		"  Failed to write VG vg_two.\n"
	cmd := run.Cmd{Name: "lvremove", Args: []string{"vg_two/old"}}
	err := Classify(cmd, run.Result{Stderr: []byte(stderr), ExitCode: 5}, &run.ExitError{Argv: cmd.Argv(), ExitCode: 5})
	assert.ErrorContains(t, err, "the metadata area of the volume group is full")
}
