package backup

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command/deps"
)

// What is written to a file is on the disk when qemu-img says that it is done; by itself it
// leaves that to the kernel.
func TestSnapshotStepsToAFile(t *testing.T) {
	p := snapshotPlan{SnapshotArgs: api.SnapshotArgs{Volume: "vg/a", To: "/backup/a", Format: "raw", ToFormat: "qcow2", Bandwidth: 2}}
	var lines []string
	for _, argv := range deps.FileSteps(p.copy(), p.file(), "a-7") {
		lines = append(lines, strings.ReplaceAll(strings.Join(argv, " "), p.file().Part("a-7").Ref(), p.path("a-7")))
	}
	assert.Equal(t, []string{
		"qemu-img convert -p -t writeback -T none -f raw -O qcow2 -r 2097152 /dev/vg/a /backup/a.a-7.part",
		"qemu-img compare -p -f raw -F qcow2 /dev/vg/a /backup/a.a-7.part",
	}, lines)
}
