# The least that locks, semaphores, elections and jobs need. Add `list` for `leasehold ls`, the dashboard and
# the service registry. Add `list` and `delete` if lock names are not reused, so that old Leases are deleted.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: leasehold
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leasehold
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leasehold
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: leasehold
subjects:
  - kind: ServiceAccount
    name: leasehold
