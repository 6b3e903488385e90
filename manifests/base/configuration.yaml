# Settings that the controller and node setup share. To change them: kubectl edit configmap -n weft-system weft
#
# All keys are optional. The manifest contains none, so applying it again keeps your settings. A list is separated by commas and has at most one network
# of each address family. If a value is invalid, an Event on this object reports it, and the previous configuration stays in force. Unknown keys are
# reported as well, and ignored.
#
# docs/reference/configuration.md lists the keys.
apiVersion: v1
kind: ConfigMap
metadata:
  name: weft
