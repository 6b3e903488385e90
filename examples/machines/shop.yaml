# A pod with a fixed address, for the virtual machine to reach.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
  annotations:
    weft.dev/subnets: 10.7.0.0/24
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  annotations:
    weft.dev/addresses: 10.7.0.80
spec:
  nodeName: n2
  containers:
  - name: web
    image: example.com/web
