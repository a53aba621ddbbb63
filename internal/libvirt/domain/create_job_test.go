package domain

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestFormattingABackupTargetIsNoSecondUse(t *testing.T) {
	d, err := ParseStatus([]byte(`<domstatus>
		<blockjobs><blockjob type='create'><src type='block' format='qcow2'><source dev='/dev/vg/scratch'/></src></blockjob></blockjobs>
		<backups><domainbackup><disks><disk name='vda' type='block'><scratch dev='/dev/vg/scratch'/></disk></disks></domainbackup></backups>
		<domain><name>g</name><uuid>11111111-2222-4333-8444-000000000001</uuid></domain></domstatus>`))
	require.NoError(t, err)
	require.Len(t, d.Disks, 1)
	assert.Equal(t, Job{JobBackup, "vda"}, d.Disks[0].Job)
}
