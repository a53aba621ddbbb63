//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// installProgram builds a main package, and puts it into /usr/local/bin of some hosts.
func (e *env) installProgram(pkg string, hosts ...*cluster.Host) {
	name := filepath.Base(pkg)
	path := filepath.Join(e.TempDir(), name)
	build := exec.CommandContext(e.ctx, "go", "build", "-ldflags=-s -w", "-o", path, pkg)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(e, err, "%s", out)
	program, err := os.ReadFile(path)
	require.NoError(e, err)
	for _, h := range hosts {
		require.NoError(e, h.WriteFile(e.ctx, "/usr/local/bin/"+name, program))
		e.must(h, "chmod +x /usr/local/bin/"+name)
	}
}

const (
	probeSocket = "/run/vgprobe/socket"
	askProbe    = "curl -sS --noproxy '*' --unix-socket " + probeSocket + " http://probe/"
)

// probes are readers of VG metadata, one on each host. Nothing tells them of a change of the devices.
type probes struct {
	*env
	equal, declined int
	duringFaults    bool // a LUN is missing or outdated in most steps
}

func (e *env) startProbes() *probes {
	e.installProgram("virtlvm/test/e2e/vgprobe", e.a, e.b)
	for _, h := range []*cluster.Host{e.a, e.b} {
		e.must(h, "systemd-run -q --collect -u vgprobe -p RuntimeDirectory=vgprobe vgprobe "+probeSocket)
		require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
			_, err := h.Must(e.ctx, "test -S "+probeSocket)
			return err
		}))
	}
	return &probes{env: e}
}

// compare asserts that a host lists vg_san as lvs does, or leaves it to lvs for a reason that the conformance steps give it.
func (p *probes) compare(host string) {
	h := p.a
	if host == p.b.Name {
		h = p.b
	}
	answer := p.must(h, askProbe+"compare/vg_san")
	if answer == "equal" {
		p.equal++
		return
	}
	p.declined++
	reasons := "internal volume|not linear|missing|no such file|in progress"
	if p.duringFaults {
		reasons += "|ignoring metadata seqno"
	}
	assert.Regexp(p, "^declined: .*("+reasons+")", answer, "on %s", host)
}

func (p *probes) finish() {
	for _, h := range []*cluster.Host{p.a, p.b} {
		p.must(h, "systemctl stop vgprobe")
	}
	p.Logf("%d listings equal those of lvs, and %d were left to it", p.equal, p.declined)
	if p.duringFaults {
		assert.Positive(p, p.equal, "the reader always declines")
		return
	}
	assert.GreaterOrEqual(p, p.equal, p.declined/2, "the reader declines too often")
}

// listingOfLayouts lets kvm-a rearrange VGs, which the reader of kvm-b must notice by itself.
func listingOfLayouts(s *sanEnv) {
	p := s.startProbes()
	defer p.finish()
	assert.Contains(s, s.try(s.b, "virtlvm check").Stdout, "agrees with lvs in vg_san")
	for _, h := range s.hosts { // the daemons would start the lockspace of a VG that is being renamed or removed
		s.must(h, "systemctl stop virtlvmd")
		defer s.must(h, "systemctl start virtlvmd")
	}
	after := func(change, want string) {
		s.succeeds(s.a, change)
		assert.Regexp(s, want, s.must(s.b, askProbe+"compare/vg_san"), change)
	}
	const equal = "^equal$"
	first := s.c.Profile.Device(1)
	second := cluster.SwitchedLUN

	after("lvcreate -qqy -an -Zn -L 8M -n san-one --addtag b --addtag a --addtag B -ky --setautoactivation n vg_san "+first, equal)
	after("lvcreate -qqy -an -Zn -L 8M -n san-two -pr --alloc contiguous --readahead none vg_san "+first, equal)
	after("lvextend -qq -L +4M vg_san/san-one "+first+" && lvextend -qq -L +4M vg_san/san-one "+second, equal)
	after("vgchange -qq --addtag z --addtag y --alloc cling vg_san", equal)
	after("vgchange -qq --deltag z --deltag y --alloc normal vg_san", equal)
	after("lvcreate -qqy -an -Zn -L 8M -i 2 -n san-striped vg_san", "^declined: .*not linear")
	after("lvremove -qqy vg_san/san-striped vg_san/san-one", equal)
	after("pvchange -qqy --metadataignore y "+first, equal)
	after("lvrename -qq vg_san/san-two san-three", equal)
	after("pvchange -qqy --metadataignore n "+first+" && vgchange -qq --vgmetadatacopies unmanaged vg_san", equal)

	after("vgreduce -qq vg_san "+second+" && pvremove -qq "+second, equal)
	assert.Equal(s, "vg_san", s.must(s.b, askProbe+"versions"))
	after("vgcreate -qqy --shared vg_new "+second, equal)
	assert.Equal(s, "vg_new vg_san", s.must(s.b, askProbe+"versions"))
	after("vgrename -qq vg_new vg_renamed", equal)
	assert.Equal(s, "vg_renamed vg_san", s.must(s.b, askProbe+"versions"))
	// vgrename has begun to start the lockspace. With one, vgremove can hang in lvmlockd 2.03.31.
	after("vgchange -qq --lockstart vg_renamed && vgchange -qq --lockstop vg_renamed", equal)
	after("vgchange -qqy --lock-type none --lockopt force vg_renamed && vgremove -qqy vg_renamed", equal)
	assert.Equal(s, "vg_san", s.must(s.b, askProbe+"versions"))
	after("pvremove -qq "+second+" && vgextend -qqy --pvmetadatacopies 2 vg_san "+second, equal)
	after(fmt.Sprintf("vgreduce -qq vg_san %[1]s && pvremove -qq %[1]s && vgextend -qqy vg_san %[1]s", second), equal)
}

// listingDuringChanges reads on kvm-b while each command on kvm-a commits three times, once for each volume.
func listingDuringChanges(s *sanEnv) {
	const (
		changes = 1000
		volumes = "vg_san/san-race1 vg_san/san-race2 vg_san/san-race3"
	)
	p := s.startProbes()
	defer p.finish()
	for volume := range strings.FieldsSeq(volumes) {
		s.must(s.a, "lvcreate -qqy -an -Zn -L 4M vg_san -n "+volume)
	}
	s.must(s.b, fmt.Sprintf("systemd-run -q --collect -u follow -p StandardOutput=truncate:/run/follow %sfollow/vg_san?until=t%d",
		askProbe, changes))

	// The shell of LVM saves the start of a program.
	for first := 1; first <= changes; first += 100 {
		s.succeeds(s.a, fmt.Sprintf(`for i in $(seq %d %d); do
echo "lvchange -qq -An --addtag t$i --deltag t$((i - 1)) %s"; done | lvm >/dev/null`, first, first+99, volumes))
	}
	require.Equal(s, fmt.Sprintf("t%d", changes), s.must(s.a, "lvs --noheadings -o lv_tags "+volumes+" | uniq"))

	var answer string
	s.eventually(func() (err error) {
		answer, err = s.b.Must(s.ctx, "grep . /run/follow")
		return err
	})
	versions, err := strconv.Atoi(strings.TrimSpace(answer))
	require.NoError(s, err, answer)
	s.Logf("%d complete versions were read", versions)
	assert.Greater(s, versions, 2, "nothing was read during the changes")
	p.compare(s.b.Name)
}
