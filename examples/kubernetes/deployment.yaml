# Three replicas, of which only the leader runs the program. The image must contain the `leasehold` command.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scheduler
spec:
  replicas: 3
  selector:
    matchLabels: {app: scheduler}
  template:
    metadata:
      labels: {app: scheduler}
    spec:
      serviceAccountName: leasehold
      containers:
        - name: scheduler
          image: example/scheduler
          # On SIGTERM, leasehold stops the program and resigns, so a rolling update does not wait for the ttl.
          command: [leasehold, elect, scheduler, --ttl, 15s, --, scheduler]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: LEASEHOLD_URL
              value: kubernetes://$(NAMESPACE)
