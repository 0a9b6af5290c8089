// An operator that acts on a stale cache: it sleeps to let the cache catch up, and then trusts it.
// With --fixed it asks the API before it creates.
package main

import (
	"context"
	"log"
	"os"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	listers "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/util/workqueue"
)

var (
	ctx       = context.Background()
	namespace = os.Getenv("WATCH_NAMESPACE")
	resource  = schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "orders"}
)

type operator struct {
	client kubernetes.Interface
	orders dynamic.ResourceInterface
	maps   listers.ConfigMapNamespaceLister
}

func (o operator) hasMap(own labels.Selector) (bool, error) {
	cached, err := o.maps.List(own)
	if len(cached) > 0 || !slices.Contains(os.Args, "--fixed") {
		return len(cached) > 0, err
	}
	live, err := o.client.CoreV1().ConfigMaps(namespace).List(ctx, metav1.ListOptions{LabelSelector: own.String()})
	return err == nil && len(live.Items) > 0, err
}

func (o operator) reconcile(order *unstructured.Unstructured) error {
	own := labels.Set{"order": order.GetName()}
	found, err := o.hasMap(own.AsSelector())
	if err == nil && !found {
		owner := *metav1.NewControllerRef(order, order.GroupVersionKind())
		meta := metav1.ObjectMeta{GenerateName: order.GetName() + "-", Labels: own, OwnerReferences: []metav1.OwnerReference{owner}}
		_, err = o.client.CoreV1().ConfigMaps(namespace).Create(ctx, &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{})
		time.Sleep(500 * time.Millisecond)
	}
	if _, ready := order.Object["status"]; err == nil && !ready {
		order.Object["status"] = map[string]any{"phase": "Ready"}
		_, err = o.orders.UpdateStatus(ctx, order, metav1.UpdateOptions{})
	}
	return err
}

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	custom := dynamic.NewForConfigOrDie(config)
	config.ContentType = "application/vnd.kubernetes.protobuf"
	client := kubernetes.NewForConfigOrDie(config)
	builtIn := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithNamespace(namespace))
	o := operator{client, custom.Resource(resource).Namespace(namespace), builtIn.Core().V1().ConfigMaps().Lister().ConfigMaps(namespace)}
	builtIn.Start(ctx.Done())
	builtIn.WaitForCacheSync(ctx.Done())

	queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[string]())
	add := func(obj any) { queue.Add(namespace + "/" + obj.(*unstructured.Unstructured).GetName()) }
	orders := dynamicinformer.NewFilteredDynamicInformer(custom, resource, namespace, 0, nil, nil).Informer()
	orders.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: add, UpdateFunc: func(_, obj any) { add(obj) }})
	go orders.Run(ctx.Done())
	for {
		key, _ := queue.Get()
		if order, exists, _ := orders.GetStore().GetByKey(key); exists {
			if err := o.reconcile(order.(*unstructured.Unstructured).DeepCopy()); err != nil {
				log.Print(err)
				queue.AddRateLimited(key)
			}
		}
		queue.Done(key)
	}
}
