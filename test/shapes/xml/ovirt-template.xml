<domain>
  <!-- oVirt, based on a template of a data center that still creates qcow2 version 2 -->
  {{template "ovirt" .}}
  <os><type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='qcow2' cache='none' error_policy='stop' io='native'/><source dev=''/>
      <target dev='vda' bus='virtio'/><serial>{{.UUID}}</serial><boot order='1'/><alias name='ua-disk1'/>
    </disk>
    {{template "ovirt-devices" "hdc"}}
  </devices>
</domain>
