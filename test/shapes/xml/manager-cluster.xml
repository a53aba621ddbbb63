<domain>
  <!-- virt-manager for the member of a cluster, with a shareable and a read-only disk -->
  <memory unit='MiB'>64</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vda' bus='virtio'/></disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vdb' bus='virtio'/><shareable/><serial>quorum</serial>
    </disk>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vdd' bus='virtio'/><readonly/>
    </disk>
    {{template "nat" "virtio"}}
    <interface type='bridge'><source bridge='{{.Bridge}}'/><model type='virtio'/></interface>
  </devices>
</domain>
