//go:build e2e

package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestLinuxSite(t *testing.T) {
	if suite.cluster.Profile.Container {
		minutes.run(t, scenario{"site_loss", siteLoss, true})
	}
	realSanlock.run(t, scenario{"replicated_lun", replicatedLUN, true})
}

// otherSite returns the environment of two new hosts with virtlvm, but without a volume group.
func (e *env) otherSite(name string) *env {
	c, err := e.c.NewSite(e.ctx, name)
	if c != nil {
		e.Cleanup(func() {
			if e.Failed() {
				e.Log(c.Collect(context.WithoutCancel(e.ctx), filepath.Join(suite.logs, e.Name(), name)))
			}
			assert.NoError(e, c.Close())
		})
	}
	require.NoError(e, err)
	require.NoError(e, c.UseWatchdogs(e.ctx))
	require.NoError(e, c.Install(e.ctx, suite.debs.New))
	if program := os.Getenv("E2E_RCLONE"); program != "" { // in place of Debian's
		require.NoError(e, exec.CommandContext(e.ctx, "cp", program, c.SharedPath("rclone")).Run())
		for _, h := range c.Hosts() {
			e.step(h, "install "+cluster.SharedDir+"/rclone /usr/bin && rclone version")
		}
	}
	return &env{T: e.T, ctx: e.ctx, c: c, a: c.A, b: c.B, hosts: c.Hosts()}
}

// awaitPeers waits until the two hosts of a new site have found each other in its volume group.
func (e *env) awaitPeers() {
	const both = "set -o pipefail; virtlvm peer test | grep %[2]s && ssh %[2]s virtlvm peer test | grep %[1]s"
	e.until(e.a, fmt.Sprintf(both, e.a.Name, e.b.Name))
}

const (
	bucketDir  = cluster.SharedDir + "/bucket"
	siteSecret = "7c9e6679-7425-40de-944b-e07fc1f90ae7"
	// siteConfig is what the manual tells an administrator to keep on paper.
	siteConfig = `printf '%s\n' '[s3]' 'type = s3' 'provider = SeaweedFS' 'endpoint = http://10.77.0.2:8333' 'access_key_id = hosts' \
'secret_access_key = hosts-secret' '[offsite]' 'type = crypt' 'remote = s3:locked/site' \
"password = $(rclone obscure paper)" >/root/rclone.conf &&
virtlvm backup remote set --config /root/rclone.conf`
)

// serveBucket runs SeaweedFS on the second host, with a bucket that locks each object for a day.
func (e *env) serveBucket() {
	require.NoError(e, exec.CommandContext(e.ctx, "cp", os.Getenv("E2E_WEED"), e.c.SharedPath("weed")).Run())
	const curl = "curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u hosts:hosts-secret -H x-amz-content-sha256:UNSIGNED-PAYLOAD "
	e.must(e.b, `mkdir -p `+bucketDir+` && echo '{"identities": [{"name": "hosts", "actions": ["Admin"],
		"credentials": [{"accessKey": "hosts", "secretKey": "hosts-secret"}]}]}' >/root/s3.json &&
		systemd-run -q --unit=bucket `+cluster.SharedDir+`/weed server -dir=`+bucketDir+` -ip=10.77.0.2 -master.telemetry=false \
		-master.volumeSizeLimitMB=1000 -volume.max=50 -s3 -s3.config=/root/s3.json`)
	e.until(e.b, curl+"-I http://10.77.0.2:8333/locked || "+curl+"-X PUT -H 'x-amz-bucket-object-lock-enabled: true' "+
		"http://10.77.0.2:8333/locked")
	e.must(e.b, curl+"-X PUT 'http://10.77.0.2:8333/locked?object-lock=' -d "+
		"'<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
		"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'")
}

func (e *env) defineSiteSecret() {
	for _, h := range e.hosts {
		e.must(h, `echo '<secret><uuid>`+siteSecret+`</uuid></secret>' | virsh -q secret-define /dev/stdin &&
			printf paper | virsh -q secret-set-value `+siteSecret+` --plain --file /dev/stdin`)
	}
}

// siteGuests creates five guests. Three run: a Linux guest, an encrypted one, and one on the second host.
func (e *env) siteGuests() *linuxGuest {
	const createKeys = `virtlvm run vg_san/keys -- qemu-img create -q --object secret,id=key,data=paper -f qcow2 \
	-o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10 /dev/vg_san/keys 16M`
	e.defineSiteSecret()
	e.step(e.a, "virtlvm guest create db --image "+e.cloudFile(e.a, "debian.qcow2")+" --vg vg_san --memory 512M --ssh-key "+linuxKey)
	e.step(e.a, `set -e; head -c 4M /dev/urandom >/srv/small.raw
for g in vault web idle spare; do virtlvm guest create $g --image /srv/small.raw --vg vg_san --memory 64M --network none; done
virtlvm volume create vg_san/keys --size 32M
`+untilCalibrated(createKeys)+`
virtlvm guest attach vault vg_san/keys --format qcow2 --secret `+siteSecret+` --target vdb
virtlvm volume create vg_san/cache --size 8M; virtlvm guest attach web vg_san/cache --target vdb; virtlvm backup exclude web vdb
virtlvm ha enable db --priority 10 --hosts old-a,old-b; virtlvm ha enable web
virtlvm guest set db --protect; virtlvm guest set web --freeze=false
virtlvm guest start db --on old-a; virtlvm guest start vault --on old-a; virtlvm guest start web --on old-b`)
	return e.linux("db").ready()
}

// night has the policy back up every guest once, and waits for those backups.
func (e *env) night() {
	since := time.Now()
	e.must(e.a, `virtlvm backup policy set nightly --schedule "$(date -d '3 seconds' '+%F %T')"`)
	e.awaitAll(func(s api.BackupStatus) bool { return s.State == api.BackupOK && s.LastSuccess.After(since) })
}

func (e *env) awaitAll(reached func(api.BackupStatus) bool) {
	e.Helper()
	e.slowly(func() error {
		var all []api.BackupStatus
		err := e.b.Ask(e.ctx, &all, "backup", "status")
		if all = slices.DeleteFunc(all, reached); len(all) > 0 {
			return fmt.Errorf("%+v %+v", all[0], all[0].Copy)
		}
		return err
	})
}

// siteLoss restores five guests on new hosts after their share, their hosts and their SAN are gone, and after the hosts'
// credentials have been used against the bucket.
func siteLoss(first *env) {
	e := first.otherSite("old")
	require.NoError(e, e.c.MakeVG(e.ctx))
	e.serveBucket()
	e.awaitPeers()
	const share = cluster.SharedDir + "/backup"
	db := e.siteGuests()
	e.step(e.b, siteConfig+" && install -d -m 755 "+share)
	e.step(e.a, "virtlvm backup policy set nightly --dir "+share+" --schedule never --keep-last 3 --copy-to offsite: --copy-bandwidth 20")
	e.step(e.a, "set -e; virtlvm guest set db --freeze=false; virtlvm backup create db --to-dir /srv | grep 'freezing is "+
		"turned off'; virtlvm guest set db --freeze")
	var last row
	for n := range 10 {
		last = db.committed()
		require.NoError(e, e.a.WriteDisk(e.ctx, "vault", 1, byte(n+1), 0, 1<<20))
		if e.night(); n == 0 {
			e.until(e.a, "virtlvm command list | grep 'backup.copy.*uploading.*qcow2' && pkill -KILL -f '^rclone serve.*bwlimit'")
			e.until(e.b, "virtlvm backup status | grep 'copy is incomplete'")
		}
		if n == 6 {
			e.step(e.b, "virtlvm backup copy vault --dir "+share+" --remote offsite: --new-chain")
		}
	}
	e.awaitAll(func(s api.BackupStatus) bool { return s.Copy.State == api.CopyOK })
	e.step(e.b, "virtlvm backup status && virtlvm backup verify --remote offsite:")
	assert.Contains(e, e.step(e.b, "virtlvm backup test db --remote offsite:"), "has booted")
	e.step(e.b, "virtlvm backup status db --require age=26h,verified=7d,booted=30d,offsite=26h,offsite-booted=1h,encrypted")
	assert.Equal(e, "10", e.must(e.b, "virtlvm backup list db --remote offsite: | grep -c ^db"))
	e.until(e.b, "test $(ls "+share+"/db/*.manifest.json | wc -l) = 3")

	e.step(e.a, `set -e; rm -r `+share+`; export RCLONE_CONFIG=/var/lib/virtlvm/rclone.conf RCLONE_S3_NO_HEAD_OBJECT=true
rclone lsf -R --files-only offsite: | grep -E '/(db|vault)\.' | while read -r f; do echo ransom | rclone rcat "offsite:$f"; done
rclone delete offsite: --exclude 'vault.*/**'; rclone cleanup s3:locked || true; rclone delete --s3-versions s3:locked || true
! virtlvm backup verify --remote offsite: 2>&1`)
	e.must(e.b, "systemctl stop bucket")
	require.NoError(e, e.c.Close())

	old, e := e, first.otherSite("new")
	require.NoError(e, os.Rename(old.c.SharedPath(bucketDir), e.c.SharedPath(bucketDir)))
	e.must(e.a, "sanfake vg vg_new")
	e.serveBucket()
	e.awaitPeers()
	e.step(e.a, siteConfig)
	e.until(e.a, "virtlvm cluster restore --from offsite: --plan | grep -E 'vault +- +- +cannot be restored: no host has the secret'")
	e.defineSiteSecret()
	out := e.step(e.a, "virtlvm cluster restore --from offsite: --start")
	assert.Contains(e, out, "guests restored: 5, started: 3")
	e.linux("db").ready().assertRows(last)
	assert.Regexp(e, `(?s)db .* 10 .*deletion: +refused.*freezing: +off.*web +nightly +suspended .* vdb`,
		e.step(e.b, "virtlvm ha status; virtlvm guest show db; virtlvm guest show web; virtlvm backup status"))
	e.step(e.a, `set -e; virtlvm guest stop vault --force; v=$(lvs --noheadings -o lv_name vg_new | grep -o 'vault-vdb.*')
virtlvm run vg_new/$v -- qemu-io --object secret,id=key,data=paper -c 'read -P 10 0 1M' \
	--image-opts driver=qcow2,encrypt.key-secret=key,file.filename=/dev/vg_new/$v`)
	assert.Contains(e, e.step(e.b, "virtlvm cluster restore --from offsite:"), "guests restored: 0, started: 0, already present: 5")
	e.step(e.b, "virtlvm backup policy set nightly --dir "+cluster.SharedDir+" --schedule never --copy-to '' && "+
		"virtlvm backup restore idle --remote offsite: --name idle2")
}

// replicatedLUN follows the manual's procedure for a LUN that an array has replicated while its guests ran.
func replicatedLUN(first *env) {
	e := first.otherSite("old")
	require.NoError(e, e.c.MakeVG(e.ctx))
	e.awaitPeers()
	e.step(e.a, `set -e; head -c 4M /dev/urandom >/srv/small.raw
for g in protected plain; do
	virtlvm guest create $g --image /srv/small.raw --vg vg_san --memory 64M --network none; virtlvm guest start $g
done
virtlvm ha enable protected; mkdir /srv/nightly; virtlvm backup policy set nightly --dir /srv/nightly`)
	second := first.otherSite("new")
	for _, h := range second.hosts {
		second.step(h, fmt.Sprintf("virtlvm setup --host-id %d --yes", 10+h.ID))
	}
	require.NoError(e, e.c.Close())
	require.NoError(e, e.c.ReplicateTo(e.ctx, second.c))

	e = second
	for _, h := range e.hosts {
		// Its final check can fail, because it cannot reach the old hosts.
		e.step(h, "udevadm trigger -w -s block; virtlvm setup --vg vg_san --yes || test $? = 9")
	}
	e.step(e.a, "virtlvm host list; virtlvm guest list --cluster; virtlvm backup policy set nightly --schedule never")
	e.until(e.a, "test $(virtlvm host list | grep -c 'old-.*dead') = 2")
	e.slowly(func() error {
		if len(e.runners("protected")) != 1 {
			return errors.New("the protected guest has not been restarted")
		}
		return nil
	})
	e.step(e.a, "set -e; virtlvm host remove old-a; virtlvm host remove old-b; virtlvm guest start plain; virtlvm guest list --cluster")
	assert.Len(e, e.runners("plain"), 1)
}
