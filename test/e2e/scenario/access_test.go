//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionAccess(t *testing.T) {
	run(t, scenario{"history", historyIsPrivate, false}, scenario{"member_files", membersReachTheirOwnFiles, false})
}

// historyIsPrivate looks for a description and a password in what other users can read, and in a report.
func historyIsPrivate(e *env) {
	const outsider, member = "runuser -u nobody -- ", "runuser -u nobody -G virtlvm -- "
	const get = "curl -s --unix-socket /run/virtlvm/virtlvm-ro.sock http://virtlvm"
	defer e.must(e.a, "virtlvm guest delete private --yes; rm -f /root/private.*")
	e.must(e.a, `set -e; truncate -s 8M /root/private.raw; printf '#cloud-config\npassword: marker-seed\n' >/root/private.yaml
virtlvm guest create private --image /root/private.raw --vg vg_san --memory 64M --network none --user-data /root/private.yaml`)
	e.must(e.b, "virtlvm guest set private --description marker-text --plan && virtlvm guest set private --description marker-text")

	history := []string{"log", "audit", "command list", "command show 1", "events", "events --follow", "hooks", "guest handoff private"}
	for _, command := range history {
		assert.Contains(e, e.must(e.a, "! "+outsider+"virtlvm "+command+" 2>&1"), "only root and the group virtlvm may read the history")
	}
	assert.NotContains(e, e.must(e.a, outsider+get+"/v1/cluster/commands"), "marker-")
	assert.Contains(e, e.must(e.a, member+get+"/v1/cluster/commands"), "marker-text")
	assert.Contains(e, e.must(e.a, outsider+"virtlvm guest list --cluster"), "private")
	e.must(e.a, outsider+"virtlvm guest show private && "+outsider+"virtlvm host list && "+outsider+get+"/metrics --fail")

	for _, h := range e.hosts[:2] {
		assert.Empty(e, e.must(h, outsider+"grep -rlas -D skip marker- /run /var/log /var/lib/virtlvm || true"))
		assert.Empty(e, e.must(h, "grep -rlas -D skip marker-seed /run /var/log /var/lib/virtlvm || true"))
	}
	e.must(e.a, "virtlvm report /root/private.tar.gz")
	assert.Empty(e, e.must(e.a, "tar -xOf /root/private.tar.gz | grep -a marker- || true"))
	e.must(e.a, "tar -xOf /root/private.tar.gz | grep -ac guest.set")
}

// membersReachTheirOwnFiles has a member whose user ID belongs to somebody else on the other host.
func membersReachTheirOwnFiles(e *env) {
	const as, dir = "runuser -u e2e-carol -- ", "/srv/e2e-members"
	const share = cluster.SharedDir + "/e2e-members"
	const files = `install -d -m 755 ` + dir + `; cd ` + dir + `; install -d -m 700 closed pool ` + share + `; ln -s ` + share + ` policy
install -d -o e2e-carol own
for f in root group acl own/mine own/root closed/public pool/root policy/root; do truncate -s 1M $f; chmod 600 $f; done
chown e2e-carol own/mine; chmod 644 closed/public; chgrp e2e-team group; chmod 640 group; ln -s ../root own/link
`
	defer e.must(e.b, "rm -r "+dir+"; userdel e2e-carol; userdel e2e-dave; groupdel e2e-team")
	defer e.must(e.a, "virtlvm backup policy delete e2e; virtlvm guest delete members --yes; virsh pool-undefine e2e-members; "+
		"rm -r "+dir+" "+share+"; userdel e2e-carol; userdel e2e-erin; groupdel e2e-team")
	e.must(e.a, `set -e; groupadd e2e-team; useradd -M -u 4001 -G virtlvm,e2e-team e2e-carol; useradd -M -u 4002 -G virtlvm e2e-erin
`+files+`virsh pool-define-as e2e-members dir --target $PWD/pool
virtlvm guest create members --image $PWD/root --vg vg_san --memory 64M --network none`)
	e.must(e.b, "set -e; groupadd e2e-team; useradd -M -u 4001 e2e-dave; useradd -M -u 4002 e2e-carol\n"+files+"chown e2e-dave root")
	e.must(e.a, "virtlvm backup policy set e2e --dir "+dir+"/policy --schedule never")

	permitted := func(command string) { e.must(e.a, "cd "+dir+" && "+command) }
	denied := func(command string) {
		assert.Regexp(e, "permission denied: .*cannot|has no account", e.must(e.a, "cd "+dir+" && ! "+command+" 2>&1"), command)
	}
	importing := func(user, file, host string) string {
		return user + "virtlvm volume import " + dir + "/" + file + " vg_san/never --format raw --plan --host " + host
	}
	for _, file := range []string{"own/mine", "group", "pool/root", "policy/root"} {
		permitted(importing(as, file, e.a.Name))
	}
	for _, file := range []string{"root", "own/root", "own/link", "closed/public", "closed/absent", "acl"} {
		denied(importing(as, file, e.a.Name))
	}
	// The value is the ACL user::rw-,user:4001:r--,group::---,mask::r--,other::---.
	permitted(`perl -e 'syscall(188, my $f = "acl", my $n = "system.posix_acl_access",
my $v = pack("L(SSl)*", 2, 1, 6, -1, 2, 4, 4001, 4, 0, -1, 16, 4, -1, 32, 0, -1), 44, 0) == 0 or die $!'`)
	permitted(importing(as, "acl", e.a.Name))

	permitted(importing(as, "own/mine", e.b.Name))
	denied(importing(as, "root", e.b.Name))
	assert.Contains(e, e.must(e.a, "! "+importing("runuser -u e2e-erin -- ", "own/mine", e.b.Name)+" 2>&1"), "create that account")
	permitted("ssh " + e.b.Name + " chmod 644 " + dir + "/own/mine && " + importing("runuser -u e2e-erin -- ", "own/mine", e.b.Name))

	permitted(`printf 'memsize = "64"\nide0:0.present = "true"\nide0:0.fileName = "a.vmdk"\n' >own/a.vmx && chmod 644 own/a.vmx &&
qemu-img create -q -f vmdk -o subformat=monolithicFlat own/a.vmdk 1M && chmod 644 own/a.vmdk && chmod 600 own/a-flat.vmdk`)
	const appliance = as + "virtlvm guest import own/a.vmx --vg vg_san --plan"
	denied(appliance)
	permitted("chmod 644 own/a-flat.vmdk && " + appliance)

	denied(as + "virtlvm guest create never --cdrom " + dir + "/root --size 8M --vg vg_san --network none --plan")
	denied(as + "virtlvm guest move members --to-dir " + dir + "/closed --plan")
	denied(as + "virtlvm volume export vg_san/members-vda new.raw")
	permitted(as + "virtlvm volume export vg_san/members-vda own/export && " + as + "mv own/export own/renamed")
	permitted(importing(as, "own/renamed", e.a.Name))
	permitted("cat root >own/renamed")
	denied(importing(as, "own/renamed", e.a.Name))

	denied(as + "virtlvm backup create members --to-dir " + dir)
	denied(as + "virtlvm backup list --dir " + dir + "/closed")
	for _, to := range []string{"own", "policy"} {
		permitted(as + "virtlvm backup create members --to-dir " + dir + "/" + to)
		permitted(as + "virtlvm backup verify members --dir " + dir + "/" + to)
	}
	permitted(as + "virtlvm volume import own/members/*.qcow2 vg_san/never --plan")
}
