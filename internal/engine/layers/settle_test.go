package layers

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

func TestJudgeACommit(t *testing.T) {
	gu := &Guard{Resolver: &inventory.Resolver{}}
	gu.Resolver.Disks = &domain.Walker{Resolver: &domain.Resolver{Root: t.TempDir()}}
	job := func(kind string) string {
		return "<blockjob type='" + kind + "' state='new'><disk dst='vda'/><base node='base'/></blockjob>"
	}
	const mirror = "<mirror type='file' job='active-commit' ready='yes'><format type='qcow2'/><source file='/base'/></mirror>"
	for name, c := range map[string]struct {
		job, mirror string
		known       evidence
		want        outcome
	}{
		"the job has no mirror yet":        {job: job("active-commit"), known: changing, want: open},
		"a middle layer is committed":      {job: job("commit"), known: changing, want: stayed},
		"a stop before the pivot":          {mirror: mirror, known: stopped, want: stayed},
		"a stop has taken the job with it": {known: stopped, want: open},
		"libvirt has missed the pivot":     {known: misled, want: open},
		"the guest has outlived the job":   {known: idle, want: stayed},
	} {
		d, err := domain.ParseStatus([]byte("<domstatus state='running' pid='1'><blockjobs>" + c.job + `</blockjobs>
<domain><name>vm1</name><uuid>00000000-0000-4000-8000-000000000001</uuid><devices>
<disk type='file' device='disk'><driver type='qcow2'/><source file='/top'/><target dev='vda'/>
<backingStore type='file'><format type='qcow2'/><source file='/base'>
<privateData><nodenames><nodename type='format' name='base'/></nodenames></privateData></source><backingStore/></backingStore>` +
			c.mirror + "</disk></devices></domain></domstatus>"))
		require.NoError(t, err, name)
		got, _ := gu.judge(d, model.Volume{}, model.Switch{From: model.NameImage("/top"), To: model.NameImage("/base")}, c.known)
		assert.Equal(t, c.want, got, name)
	}
}
