<domain>
  <!-- OpenStack with the LVM image backend: a root, an ephemeral and a swap disk -->
  {{template "nova" .}}
  <os><type arch='x86_64' machine='pc'>hvm</type><boot dev='hd'/><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vda' bus='virtio'/></disk>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vdb' bus='virtio'/></disk>
    <disk type='block' device='disk'><driver name='qemu' type='raw' cache='none'/><source dev=''/><target dev='vdc' bus='virtio'/></disk>
    {{template "nova-devices" .}}
  </devices>
</domain>
