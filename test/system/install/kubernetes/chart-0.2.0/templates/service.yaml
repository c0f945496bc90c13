# Gives each server a name. Clients call it too: any server forwards to the leader of a topic.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "proglog.name" . }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Servers find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "proglog.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: 8400
