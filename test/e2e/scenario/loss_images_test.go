//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestLossImages gives running guests new images with virsh, and cuts the power before virtlvmd has seen the switch.
func TestLossImages(t *testing.T) {
	run(t,
		scenario{"images_commit_into_template", imagesCommitIntoTemplate, true},
		scenario{"images_of_each_operation", imagesOfEachOperation, true},
		scenario{"images_of_two_disks", imagesOfTwoDisks, true},
		scenario{"images_of_a_chain", imagesOfAChain, true},
		scenario{"images_snapshot_cut", imagesSnapshotCut, true},
		scenario{"images_pivot_cut", imagesPivotCut, true},
	)
}

const (
	imagesCreate   = "truncate -s 32M /srv/img.raw && virtlvm guest create img --image /srv/img.raw --vg vg_san --network none --memory 64M"
	imagesNext     = "virtlvm volume create vg_san/img-next --size 40M && virtlvm volume activate vg_san/img-next"
	imagesSnapshot = "virsh snapshot-create-as img --disk-only --no-metadata --diskspec vda,stype=block,file=/dev/vg_san/img-next"
	imagesCopy     = "virsh blockcopy img vda /dev/vg_san/img-next --blockdev --format qcow2 --transient-job --wait"
	imagesTags     = "lvs --reportformat json -o lv_name,lv_tags vg_san"
	imagesSettled  = "tags=$(" + imagesTags + ") && ! grep virtlvm.switching <<<$tags"
	imagesFreeze   = "kill -STOP $(systemctl show -P MainPID virtlvmd)"
)

// bypassingGate wraps a command so that it acts as on a host without the gate.
func bypassingGate(command string) string {
	return fmt.Sprintf("touch %s; trap 'rm %[1]s' EXIT; %s", api.BreakGlassPath, command)
}

func imagesWrite(e *env, h *cluster.Host, guest string, value byte) {
	e.Helper()
	require.NoError(e, h.WriteDisk(e.ctx, guest, 0, value, 1<<20, 4096))
}

func imagesRead(e *env, h *cluster.Host, guest string, value byte) {
	e.Helper()
	e.must(h, fmt.Sprintf(`qemu-io -r -U -t none -c 'read -P %d 1M 4k' $(virsh -q domblklist %s | awk '$1 == "vda" { print $2 }')`,
		value, guest))
}

func imagesCommitIntoTemplate(e *env) {
	defer e.removeGuests("img")
	e.step(e.a, imagesCreate+" && virtlvm guest delete -y --keep-volumes img && virtlvm volume template vg_san/img-vda")
	e.step(e.a, "for g in img1 img2; do virtlvm guest create $g --image vg_san/img-vda --linked --memory 64M --network none || exit; done")
	e.must(e.a, "virsh start img1")
	e.must(e.b, "virsh start img2")
	imagesWrite(e, e.a, "img1", 7)
	require.Contains(e, e.must(e.a, "! virsh blockcommit img1 vda --active --pivot 2>&1"), "vg_san/img-vda is a template")
	imagesRead(e, e.b, "img2", 0)
}

// imagesOfEachOperation checks that harmless operations pass the gate, and leave no switch behind.
func imagesOfEachOperation(e *env) {
	defer e.removeGuests("img")
	defer e.must(e.a, "rm -rf /srv/img-*")
	e.step(e.a, imagesCreate+" && virsh start img && mkdir /srv/img-backups /srv/img-files && "+imagesNext)
	imagesWrite(e, e.a, "img", 7)
	const backup = "virtlvm backup create img --to-dir /srv/img-backups"
	for _, command := range []string{
		"! " + imagesCopy + " --reuse-external", // admitted, but it contains no image
		imagesCopy + " --finish",
		"virsh attach-disk img /dev/vg_san/img-next vdb && virsh destroy img && virsh start img && virtlvm volume activate vg_san/img-next",
		backup + " && virtlvm snapshot create img one && " + backup + " && virtlvm hooks | grep -m1 ' image ' | grep 'img-vda *allowed'",
		"virsh blockcommit img vda --active 2>&1 | grep 'is part of a snapshot'",
		"top=$(virsh -q domblklist img | awk '{ print $2 }'); " + imagesSnapshot + "; " + allowWrites("img", "$top") +
			"virsh blockcommit img vda --active --shallow --pivot",
		"virtlvm snapshot delete img one",
		"virtlvm guest move img --to-dir /srv/img-files",
	} {
		e.step(e.a, command)
		e.until(e.a, imagesSettled)
		imagesRead(e, e.a, "img", 7)
	}
}

// imagesOfTwoDisks stacks file overlays on the volumes of an unregistered guest, and commits them again.
func imagesOfTwoDisks(e *env) {
	defer e.removeGuests("img")
	defer e.must(e.a, "rm -f /srv/img-*")
	e.step(e.a, imagesCreate+" && virtlvm guest unregister img && virsh start img && "+imagesNext)
	e.step(e.a, `set -e; virsh attach-disk img /dev/vg_san/img-next vdb --persistent --cache none
for n in 1 2; do
	virsh dumpxml --inactive img >/srv/img-former.xml
	virsh snapshot-create-as img --disk-only --no-metadata --diskspec vda,file=/srv/img-a$n --diskspec vdb,file=/srv/img-b$n
done`)
	imagesWrite(e, e.a, "img", 7)
	e.step(e.a, "virsh destroy img && virsh dumpxml img >/srv/img-current.xml && virsh define /srv/img-former.xml")
	require.Regexp(e, "/srv/img-[ab]1 is outdated", e.must(e.a, "! virsh start img 2>&1"))
	e.step(e.a, "virsh define /srv/img-current.xml && virsh start img")
	e.step(e.a, allowWrites("img", "/dev/vg_san/img-vda")+"virsh blockcommit img vda --top /srv/img-a1 --wait")
	e.step(e.a, allowWrites("img", "/dev/vg_san/img-vda")+"virsh blockcommit img vda --active --pivot")
	e.step(e.a, allowWrites("img", "/dev/vg_san/img-next")+"virsh blockcommit img vdb --active --pivot && virsh destroy img")
	e.step(e.a, imagesSettled+" && virsh start img")
	imagesRead(e, e.a, "img", 7)
}

// imagesOfAChain checks the links that precede a pivot, and the jobs that end without one.
func imagesOfAChain(e *env) {
	defer e.removeGuests("img")
	defer e.must(e.a, "rm -f /srv/img-*")
	e.step(e.a, imagesCreate+" && virsh start img")
	for _, layer := range []string{"low", "mid"} {
		e.step(e.a, strings.ReplaceAll(imagesNext+" && "+imagesSnapshot, "img-next", "img-"+layer))
		e.until(e.a, imagesSettled)
	}
	imagesWrite(e, e.a, "img", 7)

	e.step(e.a, "virsh snapshot-create-as img --disk-only --no-metadata --diskspec vda,file=/srv/img-top")
	lowerCommit := "! virsh blockcommit img vda --top /dev/vg_san/img-low --wait 2>&1"
	require.Contains(e, e.must(e.a, lowerCommit), "commit the top image first")
	e.step(e.a, allowWrites("img", "/dev/vg_san/img-mid")+"virsh blockcommit img vda --active --shallow --pivot")
	e.until(e.a, imagesSettled)

	e.step(e.a, imagesNext+" && "+imagesCopy+" --shallow")
	e.until(e.a, "lvs --reportformat json -o lv_tags vg_san/img-next | grep 'virtlvm.link=.*img-low'")
	e.step(e.a, "virsh destroy img && virsh start img") // the job has not ended, so the guest has not switched
	imagesRead(e, e.a, "img", 7)
}

func imagesSnapshotCut(e *env) {
	defer e.removeGuests("img")
	defer e.unregisterAll()
	e.step(e.a, imagesCreate+" --ha && virsh start img && "+imagesNext)
	refusal := e.must(e.a, "systemctl stop virtlvmd.socket virtlvmd; ! "+imagesSnapshot+" 2>&1")
	require.Contains(e, refusal, "until virtlvmd has recorded it")
	e.must(e.a, "systemctl start "+cluster.Units)

	// The daemon is stopped as soon as libvirt, after the verdict, formats the overlay.
	e.step(e.a, `daemon=$(systemctl show -P MainPID virtlvmd); `+imagesSnapshot+` &
until [[ $(</run/libvirt/qemu/img.xml) == *img-next* ]] || ! kill -0 $!; do :; done; kill -STOP $daemon; wait $!`)
	if !strings.Contains(e.must(e.b, imagesTags), "virtlvm.switching") { // it was faster, and is about to store the definition
		e.must(e.a, "kill -CONT $(systemctl show -P MainPID virtlvmd)")
		e.until(e.b, "virsh domblklist img | grep img-next")
	}
	imagesWrite(e, e.a, "img", 7)
	require.NoError(e, e.a.Kill())
	e.until(e.b, "virsh domstate img | grep running")
	imagesRead(e, e.b, "img", 7)
	imagesSurviveReturn(e)
}

func imagesPivotCut(e *env) {
	defer e.removeGuests("img")
	defer e.unregisterAll()
	e.step(e.a, imagesCreate+" --ha && virsh start img && "+imagesNext+" && "+imagesCopy)
	e.step(e.a, imagesFreeze+" && virsh blockjob img vda --pivot")
	require.NoError(e, e.a.Kill())
	require.Contains(e, e.must(e.b, "! virsh start img 2>&1"), "had begun to switch the guest to vg_san/img-next")
	e.until(e.b, "virtlvm guest resolve img --keep stored")
	e.until(e.b, "virsh start img; virsh domstate img | grep running")
	imagesSurviveReturn(e)
}

// imagesSurviveReturn checks that the failed host does not undo what the guest has written elsewhere.
func imagesSurviveReturn(e *env) {
	imagesWrite(e, e.b, "img", 8)
	e.returns(e.a)
	e.until(e.b, "tags=$("+imagesTags+") && ! grep virtlvm.overruled <<<$tags")
	e.step(e.b, "virtlvm guest stop img --force && virtlvm guest start img --on "+e.a.Name)
	imagesRead(e, e.a, "img", 8)
}
