package commands

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	_ "github.com/oapi-codegen/runtime" // keeps the generated client's dependency in go.mod
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// run plans and completes a command, validates its result and returns its path.
func (s *specServer) run(kind string, args any) string {
	s.t.Helper()
	req := map[string]any{"kind": kind, "args": args}
	s.call(200, api.RouteCommandPlan, req)
	var c api.Command
	require.NoError(s.t, json.Unmarshal(s.call(202, api.RouteCommands, req), &c))
	path := fmt.Sprintf("/v1/commands/%d", c.ID)
	require.NoError(s.t, json.Unmarshal(s.call(200, path+"?wait=60&fresh=true", nil), &c))
	require.Empty(s.t, c.Error, kind)
	rig.CheckSchemas(s.t, args, c)
	return path
}

// query calls every GET operation that needs no command ID or guest.
func (s *specServer) query() {
	for path, item := range s.spec.Paths.Map() {
		if item.Get == nil || path == api.RouteCommand {
			continue
		}
		if guest := item.Get.Parameters.GetByInAndName("query", "guest"); guest != nil && guest.Required {
			continue
		}
		if item.Get.Parameters.GetByInAndName("query", "volume") != nil {
			path += "?volume=vg_san/vm1"
		}
		s.call(200, path, nil)
	}
	s.call(200, "/v1/locks?cluster=true&vg=vg_san", nil)
	s.call(200, "/v1/volumes?purposes=true", nil)
}

func TestOpenAPIConformance(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	s := newSpecServer(t, r)
	s.useSelftest()
	s.query()

	ended := s.run(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/a", Size: rig.Size})
	s.run(api.KindVolumeCopy, api.CopyArgs{Source: "vg_two/a", Destination: "vg_san/c"})
	r.RunOnce(r.A) // the other host runs no commands
	s.useBackups(r)
	s.run(api.KindSnapshotCreate, rig.SnapshotOfVM1("one"))
	s.call(200, "/v1/snapshots?guest=vm1", nil)
	s.call(200, api.RouteGuestDisk+"?guest=vm1&target=vda", nil)
	s.run(api.KindSnapshotDelete, rig.SnapshotOfVM1("one"))
	s.call(200, api.RouteGuestAddresses+"?guest=vm1", nil)
	r.Images = nil
	r.StartVM1()
	s.query()
	s.call(404, "/v1/handoff?guest=vm1", nil)
	s.run(api.KindGuestMigrate, rig.MigrateArgs)
	s.call(200, "/v1/handoff?guest=vm1", nil)
	assert.Contains(t, string(s.call(200, "/v1/audit?limit=1000&since=2000-01-01T00:00:00Z", nil)), `"command":"guest.migrate"`)

	r.AddVolume("vg_san", "brief", rig.Size)
	cluster.Define(t, r.A, "brief", 40, cluster.Disk{Path: "brief"})
	s.run(api.KindGuestRegister, api.RegisterArgs{Guest: "brief"})
	s.run(api.KindHAEnable, api.HAArgs{Guest: "brief", Priority: new(1), Hosts: &[]string{"kvm-a"}})
	s.run(api.KindHASet, api.HASetArgs{NetworkFailover: new(false)})
	s.call(200, api.RouteHA, nil)
	s.call(200, api.RouteGuestSettings+"?guest=brief", nil)
	s.call(200, api.RouteClusterGuest+"?guest=brief", nil)
	s.call(200, api.RouteClusterGuests+"?tag=a&tag=b", nil)
	s.call(200, api.RouteVolumes+"?brief=true", nil)
	s.call(400, api.RouteGuestConsole, api.ConsoleRequest{Guest: "brief"}) // without the upgrade
	s.run(api.KindHostSync, api.HostSyncArgs{Host: "kvm-a"})
	r.AddDeadHost()
	s.run(api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-x"})

	s.call(200, api.RouteActivate, api.VolumeRequest{Volume: "vg_san/c", Mode: "sh"})
	for range 2 {
		s.call(200, api.RouteDeactivate, api.VolumeRequest{Volume: "vg_san/c"})
	}
	s.call(200, api.RouteProcessHold, api.ProcessHoldRequest{Program: "test", Volumes: []string{"vg_san/c"}})
	s.call(200, api.RouteProcessRelease, api.ProcessReleaseRequest{PID: os.Getpid()})
	s.call(409, api.RouteActivate, api.VolumeRequest{Volume: "vg_san/vm1"})
	s.call(200, api.RouteTransfer, api.TransferRequest{Volumes: []string{"vg_san/c", "vg_san/vm1"}, To: "kvm-a"})
	s.call(404, api.RouteFenced, api.FencedRequest{Host: "kvm-b", Withdraw: true})
	s.call(200, api.RouteReport, api.ReportRequest{})
	s.call(200, api.RouteReport, api.ReportRequest{File: "defined-guests.xml"})
	s.call(200, api.RouteVGRecovery, api.VGRecoveryRequest{VG: "vg_san"})
	s.call(400, api.RouteFilesOpen, api.FilesOpenRequest{Guest: "vm1", Keys: []string{""}})
	s.call(404, api.RouteFilesList, api.FilesListRequest{Session: "none", Path: "/"})
	s.call(404, api.RouteFilesExtract, api.FilesExtractRequest{Session: "none", Paths: []api.GuestPath{"/"}})
	s.call(404, api.RouteFilesCheck, api.FilesSessionRequest{Session: "none"})
	s.call(404, api.RouteFilesClose, api.FilesSessionRequest{Session: "none"})
	s.call(200, api.RouteSilence, api.SilenceRequest{Key: "host/kvm-a", Seconds: 60})
	s.call(200, api.RouteUnsilence, api.UnsilenceRequest{Key: "host/kvm-a"})
	s.call(200, api.RouteSilence, api.SilenceRequest{Key: "host/kvm-b", Seconds: 3600})
	s.call(200, api.RouteNotifySet, api.NotifySetRequest{
		Name: "ops", Mail: &api.MailSettings{Server: "localhost", From: "a@localhost", To: []string{"b@localhost"}},
	})
	s.call(200, api.RouteNotifySet, rig.WebhookTarget)
	s.call(200, api.RouteBackupRemotesSet, api.BackupRemotesRequest{Config: "[far]\ntype = local\n"})
	s.call(200, api.RouteBackupRemotes, nil)
	s.call(200, api.RouteNotifyTest, api.NotifyNameRequest{Name: "ops"})
	s.call(404, api.RouteNotifyDelete, api.NotifyNameRequest{Name: "none"})
	s.call(404, api.RouteRepair, api.RepairRequest{ID: "none"})
	s.call(400, ended+"/cancel", api.CancelRequest{})
	s.call(400, ended+"/resolve", api.ResolveRequest{As: "failed", Why: "test"})
	s.call(200, "/v1/events?follow=true&after=0&limit=3", nil)
	s.query()
	r.B.StopDaemon()
	s.query()
	s.call(200, "/v1/handoff?guest=vm1", nil)

	for _, item := range s.spec.Paths.Map() {
		for _, op := range item.Operations() {
			_, called := s.called.Load(op.OperationID)
			assert.True(t, called, "add a call of %s to this test", op.OperationID)
		}
	}
}

func TestGeneratedClient(t *testing.T) {
	suite.Ordinary(t)
	goCommand := func(args ...string) string {
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir, cmd.Stderr = "../../..", &stderr
		out, err := cmd.Output()
		require.NoError(t, err, stderr.String())
		return string(out)
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/apiclient")))
	client := filepath.Join(dir, "client.go")
	goCommand("tool", "-modfile=tools/openapi/go.mod", "oapi-codegen", "-generate", "types,client", "-package", "main", "-o", client,
		"docs/openapi.yaml")

	r := rig.New(t)
	out := goCommand("run", filepath.Join(dir, "main.go"), client, newSpecServer(t, r).socket)
	assert.Equal(t, "created vg_san/generated\nresized 12\nresized 12\nsize 12\ndeleted true\n", out)
	assert.False(t, r.Exists("vg_san/generated"))
}

func (s *specServer) useBackups(r *rig.Rig) {
	var b rig.BackupCommands
	images := r.Images
	b.Prepare(r)
	s.run(api.KindBackupPolicySet, api.BackupPolicySetArgs{Name: "nightly", Dir: b.Read.Dir, Daily: new(7)})
	s.query()
	s.run(api.KindBackupPolicyDelete, rig.DeleteNightly)
	r.Images = images
	cluster.Define(r.T, r.A, "vm1", 1, cluster.Disk{Path: "vm1"})
}

// useSelftest fails in its first step, because no command accepts a file in the rig's directories.
func (s *specServer) useSelftest() {
	s.call(404, api.RouteSelftest, nil)
	request := map[string]any{"kind": api.KindClusterSelftest, "args": api.SelftestArgs{VG: "vg_san"}}
	var c api.Command
	require.NoError(s.t, json.Unmarshal(s.call(202, api.RouteCommands, request), &c))
	s.call(200, fmt.Sprintf("/v1/commands/%d?wait=60", c.ID), nil)
	assert.Contains(s.t, string(s.call(200, api.RouteSelftest, nil)), "remove everything") // the type of the command's result
}
