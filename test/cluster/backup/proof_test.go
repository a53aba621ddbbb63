package backup

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// proofOf asks kvm-b, which defines no unregistered guest. It also returns the names of the unmet terms.
func proofOf(s *rig.BackupSim, guest, terms string) (proof api.BackupProof, unmet []string) {
	s.T.Helper()
	all, err := s.B.Node().Backups().Query(ctx, api.BackupStatusQuery{Guest: guest, Proof: true, Require: terms})
	require.NoError(s.T, err)
	require.NotEmpty(s.T, all)
	for _, text := range all[0].Proof.Unmet {
		term, _, _ := strings.Cut(text, ":")
		unmet = append(unmet, term)
	}
	return *all[0].Proof, unmet
}

func requireUnmet(s *rig.BackupSim, terms string, want ...string) api.BackupProof {
	s.T.Helper()
	proof, unmet := proofOf(s, "vm1", terms)
	require.Equal(s.T, want, unmet, "%+v", proof)
	return proof
}

// flipLastBlock damages the data of the only file that matches a pattern.
func flipLastBlock(t *testing.T, pattern string) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	require.Len(t, files, 1)
	data, err := os.ReadFile(files[0])
	require.NoError(t, err)
	data[len(data)-1] ^= 1
	require.NoError(t, os.WriteFile(files[0], data, 0o600))
}

func assertNothingLeftOfTest(s *rig.BackupSim) {
	s.T.Helper()
	volumes, err := s.A.Engine().ManagedVolumes(ctx)
	require.NoError(s.T, err)
	for _, v := range volumes {
		assert.NotContains(s.T, v.Name(), model.ScratchPrefix)
	}
	left, _ := filepath.Glob(s.A.Node().Config().Paths.StateDir + "/outlines/*")
	assert.Empty(s.T, left)
}

func TestManualWorkMeetsARequirement(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		const terms = "age=26h,verified=7d,booted=30d,offsite=26h,offsite-booted=30d,encrypted"
		s.SetClock(time.Now()) // that of the jobs
		password, err := exec.Command("rclone", "obscure", "password").Output()
		require.NoError(t, err)
		config := "[far]\ntype = crypt\nremote = " + t.TempDir() + "\npassword = " + string(password)
		_, err = s.B.Node().Alarms.SetRemotes(ctx, api.BackupRemotesRequest{Config: config})
		require.NoError(t, err)
		s.Boots = func(context.Context, string) bool { return true }
		s.AddGuest(1)
		requireUnmet(s, terms, "age", "verified", "booted", "offsite", "offsite-booted", "encrypted")

		id := saveGuest(s, "vm1")
		requireUnmet(s, terms, "verified", "booted", "offsite", "offsite-booted", "encrypted")
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", Dir: s.Dir})
		s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", Dir: s.Dir})
		requireUnmet(s, terms, "offsite", "offsite-booted", "encrypted")

		far := api.FromRemote{Remote: "far:site"}
		s.Must(api.KindBackupCopy, api.BackupCopyArgs{Guest: "vm1", Dir: s.Dir, Remote: far.Remote})
		requireUnmet(s, terms+",offsite-verified=1d", "offsite-verified", "offsite-booted")
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{FromRemote: far})
		var tested api.BackupTestResult
		require.NoError(t, json.Unmarshal(s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", FromRemote: far}).Answer, &tested))
		assert.FileExists(t, tested.Screenshot)
		assertNothingLeftOfTest(s)
		s.After(0)
		proof := requireUnmet(s, terms+",offsite-verified=1d")
		assert.Equal(t, api.EncryptedByRemote, proof.Copies[0].Encryption)

		s.After(2 * oneDay)
		requireUnmet(s, terms, "age", "offsite")

		flipLastBlock(t, s.Dir+"/vm1/"+id+".vda.qcow2")
		require.NotEmpty(t, s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", Dir: s.Dir}).Error)
		assert.Contains(t, requireUnmet(s, "age=7d,verified=7d,offsite=7d", "age", "verified").Damage, id)
		assert.Zero(t, s.Backups("vm1")[0].Verified)
	})
}

func TestLeftOutDiffersFromForgotten(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		for n := range 4 {
			s.AddGuest(n + 1)
		}
		s.SetPolicy(api.BackupPolicySetArgs{Guests: []string{"vm[12]"}, Except: &[]string{"vm[23]", "vm4"}})
		for guest, want := range map[string][]string{"vm1": nil, "vm2": {"nightly"}, "vm3": nil, "vm4": {"nightly"}} {
			proof, _ := proofOf(s, guest, "")
			assert.Equal(t, want, proof.LeftOutBy, guest)
		}
	})
}

func TestUnreadableDirectoryProvesNothing(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.SetClock(time.Now()) // that of the jobs
		s.AddGuest(1)
		s.SetPolicy(api.BackupPolicySetArgs{Verify: "daily"})
		s.After(oneDay)
		requireUnmet(s, "age=26h,verified=7d")

		require.NoError(t, os.Rename(s.Dir, s.Dir+".away"))
		defer func() { require.NoError(t, os.Rename(s.Dir+".away", s.Dir)) }()
		assert.NotEmpty(t, requireUnmet(s, "age=26h,verified=7d", "age", "verified").Unknown)
	})
}

func TestPolicyBootsTheOffsiteCopy(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		const terms = "booted=8d,offsite=26h,offsite-booted=8d"
		remote := t.TempDir()
		s.AddGuest(1)
		const agent = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"
		_, err := s.A.Virt.Define(ctx, []byte(strings.Replace(s.DefinitionOf(s.A, "vm1"), "</devices>", agent+"</devices>", 1)))
		require.NoError(t, err)
		s.StartOn(s.A)
		s.Write("kvm-a", "vm1", "vda", 0, 7)
		var firstBytes []byte
		hasAgent := true
		s.Boots = func(_ context.Context, doc string) bool {
			_, rest, _ := strings.Cut(doc, "/dev/vg_san/")
			firstBytes = append(firstBytes, s.FlatContent("vg_san/" + rest[:strings.IndexAny(rest, `"'`)])[0])
			return hasAgent
		}
		refused := s.Submit("kvm-a", api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: s.Dir, TestRemote: "weekly"})
		assert.Contains(t, refused.Error, "no off-site copy to test")
		s.SetPolicy(api.BackupPolicySetArgs{CopyTo: &remote, TestRemote: "weekly", Verify: api.Never})
		s.After(oneDay)
		requireUnmet(s, terms+",encrypted", "booted", "offsite-booted", "encrypted")

		s.Write("kvm-a", "vm1", "vda", 0, 8)
		s.After(oneDay)
		s.After(oneDay) // Monday
		s.After(0)
		requireUnmet(s, terms)
		assert.Equal(t, []byte{8}, firstBytes, "it has booted once, with the data of the increment")
		assertNothingLeftOfTest(s)

		hasAgent = false
		s.After(7 * oneDay)
		s.After(0)
		requireUnmet(s, terms, "booted", "offsite-booted")
		assert.Contains(t, healthProblems(s), "failed to test")
		s.After(30 * time.Minute)
		assert.Len(t, firstBytes, 2, "a download is not repeated at once")

		hasAgent = true
		s.Must(api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", FromRemote: api.FromRemote{Remote: remote}})
		s.After(0)
		requireUnmet(s, terms)
		assert.NotContains(t, healthProblems(s), "failed to test")
	})
}

func TestDamagedOffsiteCopyIsNotVerified(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		const terms = "offsite=26h,offsite-verified=7d"
		far := api.FromRemote{Remote: t.TempDir()}
		upload := api.BackupCopyArgs{Guest: "vm1", Dir: s.Dir, Remote: far.Remote}
		s.AddGuest(1)
		s.StartOn(s.A)
		s.Write("kvm-a", "vm1", "vda", 0, 7)
		saveGuest(s, "vm1")
		s.Must(api.KindBackupCopy, upload)
		s.Must(api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", FromRemote: far})
		requireUnmet(s, terms)

		time.Sleep(time.Second)
		flipLastBlock(t, far.Remote+"/virtlvm-1/vm1.*/*/*.vda.qcow2")
		assert.Contains(t, s.Submit("kvm-a", api.KindBackupTest, api.BackupTestArgs{Guest: "vm1", FromRemote: far}).Error, "damaged")
		assertNothingLeftOfTest(s)
		requireUnmet(s, terms, "offsite", "offsite-verified")
		s.Must(api.KindBackupCopy, upload)
		requireUnmet(s, terms, "offsite-verified")

		chains, _ := filepath.Glob(far.Remote + "/virtlvm-1/vm1.*")
		require.NoError(t, os.RemoveAll(chains[0]))
		require.NotEmpty(t, s.Submit("kvm-a", api.KindBackupVerify, api.BackupVerifyArgs{Guest: "vm1", FromRemote: far}).Error)
		requireUnmet(s, terms, "offsite", "offsite-verified")
	})
}
