// Command terraform-provider-virtlvm manages guests, volumes, backup policies and grants for OpenTofu and Terraform. It is a
// module of its own, so that the daemon does not depend on the plugin framework. It uses only the documented API.
package main

import (
	"context"
	"log"
	"os"
	"sync/atomic"

	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	pschema "github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/base/version"
	"virtlvm/internal/client"
)

// address is the source of the provider. No registry serves it: the package installs it in a local mirror.
const address = "virtlvm.local/virtlvm/virtlvm"

func main() {
	p := &virtlvm{}
	serve := func() provider.Provider { return p }
	if err := providerserver.Serve(context.Background(), serve, providerserver.ServeOpts{Address: address}); err != nil {
		log.Fatal(err)
	}
	if notes := p.notes.Load(); notes != nil { // OpenTofu has asked the provider to exit
		notes.close()
	}
}

type virtlvm struct{ notes atomic.Pointer[notes] }

func (*virtlvm) Metadata(_ context.Context, _ provider.MetadataRequest, resp *provider.MetadataResponse) {
	resp.TypeName, resp.Version = "virtlvm", version.Version
}

func (*virtlvm) Schema(_ context.Context, _ provider.SchemaRequest, resp *provider.SchemaResponse) {
	resp.Schema = pschema.Schema{Description: "Manages guests, volumes, policies and grants.", Attributes: map[string]pschema.Attribute{
		"hosts": pschema.ListAttribute{
			ElementType: types.StringType, Optional: true,
			Description: "Hosts of one cluster, as for virtlvm --host; any one suffices. By default those in VIRTLVM_HOST, or else this host.",
			Validators:  []validator.List{listvalidator.SizeAtLeast(1)},
		},
	}}
}

func (p *virtlvm) Configure(ctx context.Context, req provider.ConfigureRequest, resp *provider.ConfigureResponse) {
	var config struct {
		Hosts []string `tfsdk:"hosts"`
	}
	if !req.Config.Raw.IsFullyKnown() {
		resp.Diagnostics.AddError("Unknown hosts", "The hosts must be known at planning, because the plan depends on the cluster.")
		return
	}
	if resp.Diagnostics.Append(req.Config.Get(ctx, &config)...); config.Hosts == nil {
		config.Hosts = client.SplitHosts(os.Getenv("VIRTLVM_HOST"))
	}
	conn, err := client.NewCluster(config.Hosts, os.Getenv("VIRTLVM_SOCKET")) // ssh ends with this process
	if err != nil {
		resp.Diagnostics.AddAttributeError(path.Root("hosts"), "Invalid host", err.Error())
		return
	}
	notes, err := openNotes(config.Hosts)
	if err != nil {
		resp.Diagnostics.AddError("Unknown workspace", err.Error())
		return
	}
	p.notes.Store(notes)
	resp.ResourceData = newCluster(conn, notes)
	resp.DataSourceData = resp.ResourceData
}

func (*virtlvm) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		func() resource.Resource { return &adapter[guest]{name: "guest", kind: guests{}} },
		func() resource.Resource { return &adapter[volume]{name: "volume", kind: volumes{}} },
		func() resource.Resource { return &adapter[policy]{name: "backup_policy", kind: policies{}} },
		func() resource.Resource { return &adapter[grant]{name: "grant", kind: grants{}} },
	}
}

func (*virtlvm) DataSources(context.Context) []func() datasource.DataSource {
	return []func() datasource.DataSource{
		func() datasource.DataSource {
			return &dataSource[guestData]{name: "guest", schema: guestDataSchema(), read: readGuestData}
		},
		func() datasource.DataSource {
			return &dataSource[volumeData]{name: "volume", schema: volumeDataSchema(), read: readVolumeData}
		},
	}
}
