# A headless Service that gives each server a DNS name. Clients use it too, because any server forwards requests to the
# topic's leader. Kafka clients use it to find the servers, and then connect to each pod by its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "proglog.name" . }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Servers must be able to find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "proglog.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 8400
